package overview

import (
	"maps"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/call/input"
)

// A row names so many waiters, and as many holders. The limit is higher in a search for its very name.
const maxClients, maxClientsInFull = 10, 1000

// Lock is a lock that is held. For a shared lock, it describes the oldest grant.
type Lock struct {
	Name    string `json:"name"`
	Holder  string `json:"holder"`
	Holders int32  `json:"holders"`
	// Token is a string in JSON, because JavaScript rounds large numbers.
	Token   int64     `json:"token,string"`
	Since   time.Time `json:"since"`
	HeldFor float64   `json:"held_seconds"`
	Left    float64   `json:"left_seconds"`
	// Waiters counts the requests in the cluster's queue. The callers of a mutex.Set queue in their own process.
	Waiters int32 `json:"waiters"`
	// LongestWait counts all waiters. Queue has only the first ones.
	LongestWait float64  `json:"longest_wait_seconds"`
	Queue       []Waiter `json:"queue,omitempty"`
	// Lead marks a lock of client.Lead, a job or a group. All its waiters are standbys: they are meant to wait.
	Lead bool `json:"lead,omitempty"`
	// Caller is the identity and address of a holder that has asked over HTTP.
	Caller string `json:"caller,omitempty"`
	// OtherHolders has the first ones after Holder.
	OtherHolders []string `json:"other_holders,omitempty"`

	// Stuck says that this grant has kept others waiting for long. GaveUp counts those that no longer wait.
	Stuck  bool  `json:"stuck,omitempty"`
	GaveUp int64 `json:"gave_up,omitempty"`
	// LastGaveUp has the last few of them, the latest first.
	LastGaveUp []string `json:"last_gave_up,omitempty"`
	// InFull is set in a search for this very name. Only then, or if the lock is stuck, it has Process and Metadata.
	InFull   bool              `json:"in_full,omitempty"`
	Process  string            `json:"process,omitempty"`
	Metadata map[string]string `json:"metadata,omitempty"`
	// OutsideSearch says that the lock is listed only because a finding names it.
	OutsideSearch bool `json:"outside_search,omitempty"`
}

// Waiter is one place in a queue.
type Waiter struct {
	Client string `json:"client"`
	// Caller is the identity and address of a waiter that has asked over HTTP.
	Caller   string  `json:"caller,omitempty"`
	Priority int32   `json:"priority"`
	Waited   float64 `json:"waited_seconds"`
}

func lockOf(q *queue, s search, now time.Time) Lock {
	l := Lock{
		Name: q.LockID, Holder: q.OwnerID, Token: q.Version, Since: q.AcquiredAt.UTC(),
		HeldFor: seconds(now.Sub(q.AcquiredAt)), Left: seconds(q.ExpiresAt.Sub(now)), Waiters: q.WaiterCount,
		Holders: max(1, q.HolderCount), Lead: hasStandbys(q.LockInfo) && contenders(q.LockInfo) == 0, Caller: q.Metadata[input.CallerKey],
		Stuck: q.isStuck(), GaveUp: q.gaveUp, LastGaveUp: q.callers, InFull: s.isFor(q.LockID),
	}
	limit := maxClients
	if l.InFull {
		limit = maxClientsInFull
	}
	if l.InFull || l.Stuck {
		l.Process, l.Metadata = processOf(q.OwnerID), ownMetadata(q.LockInfo)
	}
	for _, w := range q.WaitersInfo {
		waited := seconds(now.Sub(w.EnqueuedAt))
		l.LongestWait = max(l.LongestWait, waited)
		if len(l.Queue) < limit {
			l.Queue = append(l.Queue, Waiter{Client: w.ClientID, Caller: w.Caller, Priority: w.Priority, Waited: waited})
		}
	}
	for _, h := range q.Holders[:min(len(q.Holders), limit)] {
		if h.Version != q.Version {
			l.OtherHolders = append(l.OtherHolders, h.ClientID)
		}
	}
	return l
}

// processOf is "" unless the client ID is a generated one.
func processOf(clientID string) string {
	host, pid := diagnostics.HostAndProcess(clientID)
	if host == "" {
		return ""
	}
	return "process " + pid + " on host " + host
}

// ownMetadata leaves out the reserved keys.
func ownMetadata(info *client.LockInfo) map[string]string {
	own := maps.Clone(info.Metadata)
	maps.DeleteFunc(own, func(key, _ string) bool { return strings.HasPrefix(key, "raftlock_") })
	return own
}
