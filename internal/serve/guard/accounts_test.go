package guard

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/pb"
)

func TestCallsPerSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGate(byAddress(access.Limits{CallsPerSecond: 10}), nil)
		for _, step := range []struct {
			after        time.Duration
			from, method string
			want         int
		}{
			{0, "a", acquire, 10}, {0, "a", acquire, 0}, {0, "a", renew, 10}, {0, "b", acquire, 10},
			{0, "c", pb.RaftLock_Ping_FullMethodName, 10}, {0, "c", acquire, 10}, {0, "c", renew, 10},
			{500 * time.Millisecond, "a", acquire, 5}, {time.Hour, "a", acquire, 10},
		} {
			time.Sleep(step.after)
			if got := admitted(g, step.from, step.method, 50); got != step.want {
				t.Errorf("%+v: %d are admitted", step, got)
			}
		}
	})
}

func TestUnusedAccountsAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s accounts
		s.connect("connected", 1)
		for i := range 10_000 {
			s.call(fmt.Sprint(i), otherCalls, 1)
			time.Sleep(time.Second)
		}
		if _, again := s.connect("connected", 1); again || len(s.byName) > 500 {
			t.Errorf("%d accounts; a second connection is allowed: %t", len(s.byName), again)
		}
	})
}

// Each acquire can bring a release or a cancel. If those used up the allowance of renewals,
// too many acquires would cost the identity its locks.
func TestAcquiresLeaveRenewalsAndReleasesTheirAllowances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGate(byAddress(access.Limits{CallsPerSecond: 10}), nil)
		for _, method := range []string{acquire, pb.RaftLock_CancelWait_FullMethodName, pb.RaftLock_Release_FullMethodName, renew} {
			if got := admitted(g, "a", method, 50); got != 10 {
				t.Errorf("%d calls of %s are admitted, want 10", got, method)
			}
		}
	})
}
