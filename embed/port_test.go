package embed_test

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// A child process that the host is starting keeps the ports of a closed member for a moment.
func TestOpenWaitsForAPortThatLingers(t *testing.T) {
	peers, clients := testport.Reserve(t), testport.Reserve(t)
	for _, addr := range []string{peers, clients} {
		synctest.Test(t, func(t *testing.T) {
			lingering, err := net.Listen("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			defer lingering.Close()
			time.AfterFunc(100*time.Millisecond, func() { _ = lingering.Close() })
			m := openMember(t, embed.Config{Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenPeer: peers, ListenClient: clients})
			if err := m.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}
