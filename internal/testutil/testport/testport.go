// Package testport reserves loopback ports for tests.
//
// A test often needs a member's address before the member runs, and again after a
// restart. A port that is merely free may be taken in between, by a test of another
// package or by any outgoing connection. Then the member cannot start, or its peers
// talk to a stranger. Only tests import this package.
package testport

import "testing"

// Reserve returns an address on 127.0.0.1 at which nobody listens. Any process may
// listen there, as often as it likes. Neither the system nor Reserve gives the port to
// anybody else until the test ends.
func Reserve(tb testing.TB) string {
	tb.Helper()
	addr, release, err := reserve()
	if err != nil {
		tb.Fatalf("reserve a port: %v", err)
	}
	tb.Cleanup(release)
	return addr
}
