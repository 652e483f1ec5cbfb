package demo

import (
	"net"
	"testing"
)

// Only a refused connection gives the fast failover that follows a real kill.
func TestKilledMemberRefusesConnectionsUntilItRestarts(t *testing.T) {
	l, err := newLinks([]string{"n1", "n2"})
	if err != nil {
		t.Fatal(err)
	}
	defer l.close()
	accepts := func() bool {
		conn, err := net.Dial("tcp", l.ports[pair{"n2", "n1"}].addr.String())
		return err == nil && conn.Close() == nil
	}
	for range 2 {
		if _, _, err := l.open("n1"); err != nil || !accepts() {
			t.Fatalf("a running member accepts no connection (error: %v)", err)
		}
		if l.cut("n1"); accepts() {
			t.Fatal("a killed member accepts a connection")
		}
	}
}
