package testcluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
)

// What New and the methods say to a test that uses them wrongly.

// errOver is what the calls of clients return after the end of the test. It is
// client.ErrClientClosed, so that nothing repeats them in the background.
var errOver = fmt.Errorf("%w: testcluster: the cluster was shut down when the test ended: wait for whatever uses the client before the test returns", client.ErrClientClosed)

// overError is errOver as the error of a call.
func overError() error {
	return client.NewClientError("call", errors.Join(client.ErrUnavailable, errOver), pb.ErrorCode_UNAVAILABLE, nil)
}

// isOver reports whether the test has ended.
func (c *Cluster) isOver() bool {
	select {
	case <-c.over:
		return true
	default:
		return false
	}
}

// isAlive reports whether a method can be served, and complains if it is called
// after the end of the test. Each fault begins here, so it also wakes members that rest.
func (c *Cluster) isAlive(method string) bool {
	c.tb.Helper()
	c.rest.Stir()
	if !c.isOver() {
		return true
	}
	defer func() { _ = recover() }() // package testing panics when the test is over altogether: then nobody can be told
	c.tb.Errorf("testcluster: %s is called after the end of the test: its cluster is gone", method)
	return false
}

// checkBubble fails a test that gives the t of the test around a bubble to New
// within it: the cleanup would run outside, where it must not touch what the
// bubble has made.
func checkBubble(tb testing.TB) {
	tb.Helper()
	t, ok := tb.(interface{ Deadline() (time.Time, bool) })
	if ok && inBubble() && !ofBubble(t) {
		tb.Fatalf("testcluster: New was called in a synctest bubble with the outer test's t: " +
			"give it the t that synctest.Test passes to its function")
	}
}

// inBubble reports whether the caller runs in a synctest bubble: package time
// leaves the monotonic reading out there.
func inBubble() bool {
	now := time.Now()
	return now == now.Round(0) //nolint:staticcheck // the monotonic reading is what is asked for
}

// ofBubble reports whether a *testing.T is one that synctest.Test has made: those
// refuse to tell a deadline.
func ofBubble(t interface{ Deadline() (time.Time, bool) }) (yes bool) {
	defer func() { yes = recover() != nil }()
	_, _ = t.Deadline()
	return false
}

// checkSockets fails a test in a bubble in which a goroutine waits for a real
// socket or pipe: virtual time stands still as long as it does, and the test would
// hang until go test ends it.
func checkSockets(tb testing.TB) {
	tb.Helper()
	if !inBubble() {
		return
	}
	for _, g := range goroutinesOf(ownBubble()) {
		if strings.HasPrefix(g.state, "IO wait") {
			tb.Fatalf("testcluster: a goroutine of this synctest bubble waits for a real socket or pipe, so that virtual time stands still: "+
				"use an in-memory connection (net.Pipe, bufconn, Cluster.Dial), or run the test without synctest\n%s", g.text)
		}
	}
}
