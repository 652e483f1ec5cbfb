package testcluster

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

// RequireReleased fails the test if any lock is still held at its end, and lists those locks with
// their holders. Call it right after New.
//
// The check runs after the cleanups that were registered after New. It waits briefly for background
// releases, such as those after a context is cancelled. It ignores the ":done" locks of client.Once
// and schedule.Run, which are never released.
func (c *Cluster) RequireReleased() {
	c.tb.Helper()
	if !c.isAlive("RequireReleased") {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.released = true
}

// moment is how long a release behind its caller's back may take; in a bubble
// nothing but elections takes longer than a tick.
func moment() time.Duration {
	if inBubble() {
		return 100 * time.Millisecond
	}
	return 3 * time.Second
}

// checkReleased fails the test if it wanted every lock released and one is held.
func (c *Cluster) checkReleased() {
	c.tb.Helper()
	c.mu.Lock()
	wanted := c.mu.released
	c.mu.Unlock()
	if !wanted {
		return
	}
	if c.countRunning() <= c.belong()/2 {
		c.tb.Errorf("testcluster: RequireReleased cannot list the locks: the cluster has no quorum at the end of the test")
		return
	}
	cl := c.Client()
	end := time.Now().Add(moment())
	for {
		held, err := heldLocks(cl)
		switch {
		case err != nil:
			c.tb.Errorf("testcluster: RequireReleased cannot list the locks: %v", err)
			return
		case len(held) == 0:
			return
		case time.Now().After(end):
			c.tb.Errorf("testcluster: at the end of the test %d of its locks are still held:%s", len(held), describe(held))
			return
		}
		timer := time.NewTimer(poll)
		<-timer.C
	}
}

func heldLocks(cl *Client) (held []*client.LockInfo, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	all, err := cl.GetLocks(ctx, &client.GetLocksRequest{IncludeWaiters: true})
	if err != nil {
		return nil, err
	}
	for _, l := range all.Locks {
		if l.OwnerID != "" && !isRecord(l) {
			held = append(held, l)
		}
	}
	return held, nil
}

func isRecord(l *client.LockInfo) bool {
	return jobrecord.StoresState(l) || l.Metadata["once_until"] != ""
}

func describe(held []*client.LockInfo) string {
	var b strings.Builder
	for _, l := range held {
		for _, h := range l.Holders {
			fmt.Fprintf(&b, "\n\t%q is held by %q, token %d, expires in %v unless renewed, %d waiting",
				l.LockID, h.ClientID, h.Version, time.Until(h.ExpiresAt).Round(time.Millisecond), l.WaiterCount)
		}
	}
	return b.String()
}
