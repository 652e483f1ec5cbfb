package replica

import (
	"testing"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/command"
)

func TestForwardsThatAreLost(t *testing.T) {
	f := newForwards(0)
	sent, queued := arrived(command.Acquire, "sent"), arrived(command.Acquire, "queued")
	f.add(sent)
	f.add(queued)
	var out Output
	if requireExits(t, f.send(2, 1, begun, &out)); len(out.Forwards) != 2 {
		t.Fatalf("%d calls are sent", len(out.Forwards))
	}
	f.queued(queued)
	requireExits(t, f.lose(), exit{sent, failure.LeaderLost}, exit{queued, failure.WaitInterrupted})
	if len(f.calls) != 0 || f.sent != ([lanes]load{}) {
		t.Errorf("%d calls are left, %v counts as sent", len(f.calls), f.sent)
	}
}
