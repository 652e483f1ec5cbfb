package view

import (
	"fmt"
	"strconv"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/serve/overview"
)

// PermitsText shows a weight and a limit as the flags take them.
func PermitsText(weight, limit int32) string {
	switch {
	case weight == limit:
		return "alone"
	case weight == 1 && limit == client.Unlimited:
		return "shared"
	}
	return strconv.Itoa(int(weight)) + "/" + strconv.Itoa(int(limit))
}

// Lock is a lock as --json shows it. Instants are those of the leader's wall
// clock, what is left is counted here and now.
type Lock struct {
	Lock       string            `json:"lock"`
	Held       bool              `json:"held"`
	Owner      string            `json:"owner,omitempty"`
	Token      int64             `json:"token"` // of the last grant, if it is not held
	AcquiredAt *time.Time        `json:"acquired_at,omitempty"`
	ModifiedAt *time.Time        `json:"modified_at,omitempty"`
	HeldFor    float64           `json:"held_seconds"`
	Left       float64           `json:"left_seconds"`
	Waiters    int32             `json:"waiters"`
	Queue      []Waiter          `json:"queue,omitempty"`
	Metadata   map[string]string `json:"metadata,omitempty"`
	Holders    int32             `json:"holders,omitempty"` // if there are several
	Shares     []Share           `json:"shares,omitempty"`
	Instance   string            `json:"instance,omitempty"` // of Owner
	History    overview.History  `json:"history,omitzero"`   // only get fills it

	InstanceGone bool `json:"instance_gone,omitempty"` // only get finds that out
}

// Share is one holder of a shared lock.
type Share struct {
	Owner      string            `json:"owner"`
	Token      int64             `json:"token"`
	Weight     int32             `json:"weight"`
	Limit      int32             `json:"limit"`
	AcquiredAt *time.Time        `json:"acquired_at,omitempty"`
	Left       float64           `json:"left_seconds"`
	Metadata   map[string]string `json:"metadata,omitempty"`

	Instance     string `json:"instance,omitempty"`
	InstanceGone bool   `json:"instance_gone,omitempty"`
}

// Waiter is one place in a lock's queue.
type Waiter struct {
	Position int32      `json:"position"` // from 1
	Client   string     `json:"client"`
	Caller   string     `json:"caller,omitempty"` // if it has asked over HTTP
	Priority int32      `json:"priority"`
	Since    *time.Time `json:"since,omitempty"`
	TimesOut float64    `json:"times_out_seconds"`
	Weight   int32      `json:"weight,omitempty"` // with Limit, if it waits for a share
	Limit    int32      `json:"limit,omitempty"`
}

// LockOf is the view of a lock at the time now.
func LockOf(info *client.LockInfo, now time.Time) Lock {
	v := Lock{
		Lock: info.LockID, Held: info.OwnerID != "", Owner: info.OwnerID, Token: info.Version,
		ModifiedAt: instant(info.LastModifiedAt), Waiters: info.WaiterCount, Metadata: info.Metadata,
		Instance: diagnostics.InstanceIn(info.OwnerID),
	}
	if v.Held {
		v.AcquiredAt, v.Left = instant(info.AcquiredAt), seconds(info.ExpiresAt, now)
		v.HeldFor = seconds(now, info.AcquiredAt)
	}
	for _, w := range info.WaitersInfo {
		waiter := Waiter{
			Position: w.Position + 1, Client: w.ClientID, Caller: w.Caller, Priority: w.Priority,
			Since: instant(w.EnqueuedAt), TimesOut: seconds(w.TimeoutAt, now),
		}
		if w.Limit > w.Weight {
			waiter.Weight, waiter.Limit = w.Weight, w.Limit
		}
		v.Queue = append(v.Queue, waiter)
	}
	if info.HolderCount > 1 {
		v.Holders = info.HolderCount
	}
	for _, h := range info.Holders {
		if h.Limit > h.Weight {
			v.Shares = append(v.Shares, Share{
				Owner: h.ClientID, Token: h.Version, Weight: h.Weight, Limit: h.Limit,
				AcquiredAt: instant(h.AcquiredAt), Left: seconds(h.ExpiresAt, now), Metadata: h.Metadata, Instance: diagnostics.InstanceIn(h.ClientID),
			})
		}
	}
	return v
}

// Holder names the first holder, and says how many others there are.
func (v *Lock) Holder() string {
	first := WithCaller(v.Owner, v.Metadata[input.CallerKey])
	if v.Holders > 1 {
		return fmt.Sprintf("%s and %d more", first, v.Holders-1)
	}
	return first
}

// WithCaller adds the identity and address of a holder that has asked over HTTP.
func WithCaller(holder, caller string) string {
	if holder == "" || caller == "" {
		return holder
	}
	return holder + " (" + input.Printable(caller, input.MaxValue) + ")"
}
