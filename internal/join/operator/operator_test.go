package operator

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/join/census"
	"github.com/raftlock/raftlock/internal/join/protocol"
)

// oneFrozen is a network in which every instance greets, except "frozen:1".
type oneFrozen struct{ raftlock.Transport }

func (oneFrozen) Dial(ctx context.Context, addr string) (raftlock.PeerStream, error) {
	if addr == "frozen:1" {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return greeter{}, nil
}

type greeter struct{ raftlock.PeerStream }

func (greeter) Send([]byte) error { return nil }
func (greeter) Close() error      { return nil }

func (greeter) Recv() ([]byte, error) {
	return json.Marshal(protocol.Message{From: &census.Report{Name: "well"}})
}

func TestTimeoutNamesTheFrozenInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
		defer cancel()
		o := Operator{Transport: oneFrozen{}, Addresses: []string{"frozen:1", "well:1"}}
		err := o.retry(ctx, nil, func(round) error {
			<-ctx.Done() // the instance that was asked waits for the frozen one
			return ctx.Err()
		})
		if !errors.Is(err, context.DeadlineExceeded) || !strings.HasPrefix(err.Error(), "frozen:1 has not answered: "+errSilent.Error()) {
			t.Errorf("the error is %v", err)
		}
	})
}
