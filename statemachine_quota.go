package raftlock

import "github.com/raftlock/raftlock/internal/model/command"

// This file enforces the quotas of an access policy in the lock table (statemachine.go). The leader writes the caller's
// quota into each command, so the table needs no configuration.

// usage is derived, and counts the grants or waiters of each identity. A client's identity is the part of its ID before
// the first "::". Clients without one are not counted.
type usage map[string]used

type used struct{ count, bytes int64 }

// add updates the totals of a client's identity. n is 1 to add a grant or a waiter, and -1 to subtract it.
func (u usage) add(client string, n, bytes int64) {
	identity, ok := command.IdentityOf(client)
	if !ok {
		return
	}
	now := u[identity]
	now.count, now.bytes = now.count+n, now.bytes+n*bytes
	if now == (used{}) {
		delete(u, identity)
	} else {
		u[identity] = now
	}
}

// QuotaReached implements fsm.Machine.
func (t *table) QuotaReached(c *command.Command) int64 {
	l, _ := t.locks.get(c.Lock)
	return t.quotaReached(&openLock{}, c, l.held() && (c.Wait || c.Kind == command.Enqueue))
}

// quotaReached returns the limit in the command's quota that forbids another grant or waiter, or 0.
func (t *table) quotaReached(l *openLock, c *command.Command, wait bool) int64 {
	q := c.Quota
	if q == (command.Quota{}) || !t.hasRule(command.Quotas) {
		return 0
	}
	identity, ok := command.IdentityOf(c.Client)
	if !ok {
		return 0
	}
	grants, waits := t.locks.usage[identity], t.queue.usage[identity]
	shares := t.shares.usage[identity]
	grants.count, grants.bytes = grants.count+shares.count, grants.bytes+shares.bytes
	if l.dirty { // l has changes that are not written back yet
		counted, _ := t.locks.get(l.id)
		change := usage{}
		change.add(counted.owner, -1, counted.bytes())
		change.add(l.owner, 1, l.bytes())
		grants.count, grants.bytes = grants.count+change[identity].count, grants.bytes+change[identity].bytes
	}
	switch {
	case q.Locks > 0 && grants.count+waits.count >= q.Locks:
		return q.Locks
	case q.Waiters > 0 && wait && waits.count >= q.Waiters:
		return q.Waiters
	case q.Bytes > 0 && grants.bytes+waits.bytes >= q.Bytes:
		return q.Bytes
	}
	return 0
}
