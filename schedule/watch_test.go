package schedule

import (
	"context"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// olderMember refuses long waits, as the first release does.
type olderMember struct{ *testcluster.Client }

func (m olderMember) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	if req.After != 0 && req.Wait > time.Minute {
		return nil, client.ErrInvalidArgument
	}
	return m.Client.GetLocks(ctx, req)
}

func TestRequestIsHeardAfterAFault(t *testing.T) {
	for name, fault := range map[string]func(*fixture){
		"none": func(*fixture) {}, "crash": func(f *fixture) { f.CrashLeader() },
		"partition": func(f *fixture) { f.Isolate(f.Leader()) }, "freeze": func(f *fixture) { f.Pause(f.Leader()) },
	} {
		for _, older := range []bool{false, true} {
			inCluster(t, func(f *fixture) {
				f.Logf("%s, older: %t", name, older)
				f.TransferLeadership(0)
				machine := f.Dial(f.ClientConfig())
				c := map[bool]client.RaftLockClient{false: machine, true: olderMember{machine}}[older]
				f.startJob(c, "reminder", "@daily", nothing) // the next job needs a wider watch
				sleepTo(5 * time.Second)
				f.start(c, "@daily", nil)
				sleepTo(10 * time.Second)
				fault(f)
				sleepTo(20 * time.Second)
				f.trigger(epoch)
				f.wantRuns(25*time.Second, "00:00")
			}, testcluster.WithGRPC())
		}
	}
}

func TestPatternWidensToTheCommonBeginning(t *testing.T) {
	for _, c := range [][3]string{{"", "a", "a"}, {"a", "a", "a"}, {"a", "ab", "a*"}, {"ab*", "ac", "a*"}, {"xä", "xö", "x*"}, {"a", "b", "*"}} {
		if got := widen(c[0], c[1]); got != c[2] {
			t.Errorf("%q: got %q", c, got)
		}
	}
}
