package peers_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
)

// slowNames is a transport whose first name server is silent. By default, a resolver asks the
// next one after 5 s.
type slowNames struct{ raftlock.Transport }

func (s slowNames) Dial(ctx context.Context, addr string) (raftlock.PeerStream, error) {
	select {
	case <-time.After(5*time.Second + 100*time.Millisecond):
		return s.Transport.Dial(ctx, addr)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func TestMembersMeetWhileANameServerIsSilent(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		network := memnet.New()
		var members []*member
		for name := range inMemory() {
			m := &member{name: name, addresses: inMemory(), disk: raftlock.NewMemoryStorage(), tap: &tap{Transport: slowNames{network.Transport(name)}}}
			m.start(t, slog.New(slog.DiscardHandler))
			defer m.stop(t)
			members = append(members, m)
		}
		for _, m := range members {
			select {
			case <-m.node.Ready():
				pair(t, m, "a")
			case <-time.After(2 * time.Minute):
				t.Fatalf("%s is not ready", m.name)
			}
		}
	})
}
