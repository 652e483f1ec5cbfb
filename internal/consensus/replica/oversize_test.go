package replica

import (
	"slices"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/pb"
)

// An entry that is too large for a frame reaches no follower, and nothing behind it is committed.
// So a peer must not choose how large a command is.
func TestPeerGetsNoLargeCommandIntoTheLog(t *testing.T) {
	large := strings.Repeat("x", 1<<20)
	pairs := slices.Repeat(command.Metadata{{Key: "k", Value: large[:256]}}, 4096)
	for name, m := range map[string]frame.Forward{
		"a release with metadata":  {Kind: frame.Call, Cmd: command.Command{Kind: command.Release, Lock: "a", Client: "me", Version: 1, Metadata: pairs}},
		"a grant that nobody took": {Kind: frame.Result, Result: command.Result{Code: pb.ErrorCode_OK, Claim: 1, Lock: command.Lock{ID: large, Owner: "me", Version: 1}}},
	} {
		l := newHarness(t, 3)
		leader := l.leader()
		before := leader.r.snapshots.policy.total
		leader.calls = append(leader.calls, testForward{leader.id%3 + 1, m})
		l.settle()
		if grown := leader.r.snapshots.policy.total - before; grown > maxBatchBytes {
			t.Errorf("%s: the log has grown by %d bytes", name, grown)
		}
	}
}
