package history

import "time"

// Call is the kind of an operation.
type Call string

// The kinds of operations. Write is a write to the resource that a lock protects. The others
// correspond to the calls of package client.
const (
	Acquire Call = "acquire"
	Release Call = "release"
	Renew   Call = "renew"
	Look    Call = "look" // GetLockInfo, GetLocks
	Enqueue Call = "enqueue"
	Cancel  Call = "cancel"
	Write   Call = "write"
)

// Outcome is the result of an operation, as seen by its caller.
type Outcome string

// The possible outcomes. An Unknown or Open operation may take effect at any time after it began,
// or never.
const (
	OK      Outcome = "ok"
	Refused Outcome = "refused" // rejected by the lock table with an error code; no effect
	Failed  Outcome = "failed"  // no effect, and no information about the lock
	Unknown Outcome = "unknown"
	Open    Outcome = "open" // still in progress at the end of the history
)

// An Op is one operation, as seen by its caller. Times are relative to the start of the recording,
// and all clients use the same clock.
type Op struct {
	Call    Call          `json:"call"`
	Client  string        `json:"client,omitempty"` // the client's name in reports
	From    time.Duration `json:"from"`             // when it was called
	To      time.Duration `json:"to,omitempty"`     // when it returned; zero if it is Open
	Outcome Outcome       `json:"outcome"`
	Code    string        `json:"code,omitempty"` // the name of the pb.ErrorCode, if Refused

	Lock      string        `json:"lock,omitempty"`
	ClientID  string        `json:"client_id,omitempty"`
	RequestID string        `json:"request_id,omitempty"`
	TTL       time.Duration `json:"ttl,omitempty"`
	Wait      bool          `json:"wait,omitempty"`
	Timeout   time.Duration `json:"timeout,omitempty"` // the wait timeout
	Priority  int32         `json:"priority,omitempty"`
	// Weight and Limit are the parameters of a shared Acquire. Both are zero for an exclusive one.
	Weight int32 `json:"weight,omitempty"`
	Limit  int32 `json:"limit,omitempty"`

	// Token is the fencing token that was granted, or that the caller passed.
	Token int64 `json:"token,omitempty"`
	// Floor is the lowest valid token that was reported with Token. Zero means that it equals
	// Token.
	Floor int64 `json:"floor,omitempty"`
	// Expires is the expiry time in the response, or zero if there was none.
	Expires time.Duration `json:"expires,omitempty"`
	// Promoted reports whether a release granted the lock to the next waiter.
	Promoted bool `json:"promoted,omitempty"`
	// Seen lists the locks in the response: the result of a Look, or the holder named in a
	// rejection.
	Seen []Sight `json:"seen,omitempty"`
}

// A Sight is the state of a lock as reported in a response.
type Sight struct {
	Lock string `json:"lock"`
	// Owner is the holder's ClientID. It is empty if the lock is free or the holder was not
	// reported.
	Owner string `json:"owner,omitempty"`
	Held  bool   `json:"held,omitempty"`
	// Token is the fencing token of the current grant, or of the last one if the lock is free. With
	// several holders it is the lowest, unless the request specified another.
	Token int64 `json:"token,omitempty"`
	// Waiters is the length of the queue.
	Waiters int32 `json:"waiters,omitempty"`
	// Queue lists the waiters in order, if they were requested.
	Queue []Place `json:"queue,omitempty"`
	// Holders lists the lock's shares in token order, if they were requested.
	Holders []Holder `json:"holders,omitempty"`
}

// Holder is one share of a lock.
type Holder struct {
	Owner  string `json:"owner"`
	Token  int64  `json:"token"`
	Weight int32  `json:"weight"`
	Limit  int32  `json:"limit"`
}

// A Place is one waiter in a lock's queue.
type Place struct {
	ClientID string `json:"client_id"`
}

// hasEffect reports whether it did something, or may have.
func (o *Op) hasEffect() bool {
	return o.Outcome == OK || o.Outcome == Unknown || o.Outcome == Open
}

// extends reports whether it is known to have granted or prolonged a grant.
func (o *Op) extends() bool {
	return o.Outcome == OK && o.Token != 0 && (o.Call == Acquire || o.Call == Renew)
}

// gaveUp reports whether its caller may have called it off before it had an effect.
func (o *Op) gaveUp() bool {
	return o.Outcome == Failed || o.Outcome == Refused && o.Code == "TIMEOUT"
}
