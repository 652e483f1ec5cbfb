package nodebackend

import "github.com/raftlock/raftlock/client"

// Retries says which failed attempts a Backend repeats by itself. It depends on what its callers can do.
type Retries uint8

const (
	// ByPolicy puts an interrupted wait back into its queue, and repeats other failures as the retry policy
	// says. It is the default, for callers that may not retry: a fixed member's host, and remote programs.
	ByPolicy Retries = iota
	// WaitsOnly only puts an interrupted wait back into its queue. It is for the clients of other
	// instances, which try the next voter after any other failure.
	WaitsOnly
	// Never leaves even an interrupted wait to the caller. It is for an instance's own host, whose dialled
	// client can claim the place through another member.
	Never
)

// SetRetries must come before the first call. Except with ByPolicy, it replaces the retry policy.
func (c *Backend) SetRetries(r Retries) {
	c.retries = r
	if r != ByPolicy {
		c.SetRetryPolicy(client.RetryPolicy{})
	}
}
