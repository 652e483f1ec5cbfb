package peers

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/storage"
)

// A client may fail to reach a member that runs, for example if many clients start at once.
func TestClientIsASuspectOnlyIfTheMemberIsMissing(t *testing.T) {
	for _, runs := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var at atomic.Value
			if runs {
				at.Store("n2:7001")
			}
			m := startMember(t, storage.NewMemoryStorage(), dialServing(&at, new(atomic.Pointer[chan bool])))
			m.addN2(t)
			m.changeN2(t, membership.Change{Kind: membership.Bind, Node: 2})
			mine := m.bootstrap.Hello("", startup.Asks)
			m.peers.noteSuspect(&startup.ClientHello{Name: "web", Missing: []string{"n2"}}, &mine)
			health, logged := m.peers.Suspects(), m.log.count("a member is missing")
			if (health == "") != runs || (logged == 0) != runs {
				t.Errorf("n2 runs: %t; health says %q, and the log has %d warnings", runs, health, logged)
			}
		})
	}
}
