package retry

import (
	"strconv"
	"testing"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/pb"
)

// The engine and the simulation judge the refusal of a repeated release alike.
func TestRepeatedReleaseAgreesWithShowsNoGrant(t *testing.T) {
	const asked = 5
	for number := range pb.ErrorCode_name {
		for shown := int64(asked - 1); shown <= asked+1; shown++ {
			code, key := pb.ErrorCode(number), "last_version"
			if code == pb.ErrorCode_VERSION_MISMATCH && shown == asked {
				continue // no member says that
			}
			if code == pb.ErrorCode_NOT_LOCK_OWNER || code == pb.ErrorCode_VERSION_MISMATCH {
				key = "version"
			}
			result := command.Result{Code: code, Lock: command.Lock{Version: shown}}
			call := Call{Op: Release, Version: asked}
			got := call.provesSuccess(&failure.Failure{Code: code, Details: map[string]string{key: strconv.FormatInt(shown, 10)}})
			if got != result.ShowsNoGrant(&command.Command{Version: asked}) {
				t.Errorf("%v with token %d: only the engine says %v", code, shown, got)
			}
		}
	}
}

// That the last attempt was not proposed says nothing of those before.
func TestUnsureCallsStayUnsure(t *testing.T) {
	if f := (&Call{Op: Renew}).Settle(failure.NoLeader); f != failure.NoLeader {
		t.Errorf("the only attempt: %+v", f)
	}
	unsure := Call{Op: Renew, Unsure: true}
	if f := unsure.Settle(failure.NoLeader); f.Outcome != failure.OutcomeUnknown || f.Code != pb.ErrorCode_UNAVAILABLE {
		t.Errorf("after one that may have been applied: %+v", f)
	}
	if failure.NoLeader.Outcome != failure.OutcomeNotProposed {
		t.Error("the shared failure was changed")
	}
	final := &failure.Failure{Code: pb.ErrorCode_NOT_LOCK_OWNER, Final: true}
	if f := unsure.Settle(final); f != final {
		t.Errorf("an answer of the table: %+v", f)
	}
}
