package raftlock

import "github.com/raftlock/raftlock/internal/model/command"

// usage counts grants or waits for each identity. The identity of a client is what stands
// before the first "::" in its name. Clients without one are not counted. It is derived.
type usage map[string]used

type used struct{ count, bytes int64 }

// add counts a grant or wait of a client: n is 1, or -1 to take it out again.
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

// quotaReached returns the limit of the command's quota that forbids one more grant, or one
// more wait. It returns 0 if none does.
func (t *table) quotaReached(l *openLock, c *command.Command, wait bool) int64 {
	q := c.Quota
	if q == (command.Quota{}) || !t.follows(command.Quotas) {
		return 0
	}
	identity, ok := command.IdentityOf(c.Client)
	if !ok {
		return 0
	}
	grants, waits := t.locks.usage[identity], t.queue.usage[identity]
	shares := t.shares.usage[identity]
	grants.count, grants.bytes = grants.count+shares.count, grants.bytes+shares.bytes
	if l.dirty { // the lock at hand has changed since it was counted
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
