package locate

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/cluster/startup"
)

// answering is a stream to a member that tells its client address.
type answering struct{}

func (answering) Send([]byte) error { return nil }

func (answering) Close() error { return nil }

func (answering) Recv() ([]byte, error) {
	return (&startup.Hello{Client: &startup.ClientHello{}, ClientAddress: "n1:7001"}).Encode()
}

// By default, a resolver asks the next name server after 5 s.
func TestMemberIsFoundWhileANameServerIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial := func(ctx context.Context, _ string) (raftlock.PeerStream, error) {
			select {
			case <-time.After(5*time.Second + 100*time.Millisecond):
				return answering{}, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		l := New(Config{Name: "web-1", Members: map[string]string{"n1": "n1:7101"}, Dial: dial})
		if addr, err := l.ask(t.Context(), "n1", nil); err != nil || addr != "n1:7001" {
			t.Errorf("the client address is %q: %v", addr, err)
		}
	})
}
