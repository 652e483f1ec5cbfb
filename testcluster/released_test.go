package testcluster_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/testcluster"
)

func TestRequireReleasedNamesLockAndOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &recorder{TB: t}
		c := testcluster.New(r, 3)
		c.RequireReleased()
		cl := c.Client()
		l := clustertest.Hold(t, cl, "forgotten", "the owner")
		clustertest.Give(t, cl, clustertest.Hold(t, cl, "released", "other"))
		r.end()
		r.wants(t, true, "1 of its locks", `"forgotten" is held by "the owner"`, fmt.Sprintf("token %d", l.Version))
	})
}

func TestRequireReleasedNamesAllHolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &recorder{TB: t}
		c := testcluster.New(r, 1)
		c.RequireReleased()
		for _, owner := range []string{"first", "second"} {
			clustertest.Take(t, c.Client(), &client.AcquireRequest{LockID: "l", ClientID: owner, RequestID: "r", TTL: clustertest.LongTTL, Weight: 1, Limit: client.Unlimited})
		}
		r.end()
		r.wants(t, true, "1 of its locks", `"l" is held by "first"`, `"l" is held by "second"`)
	})
}

func TestRequireReleasedAcceptsWhatIsGivenBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &recorder{TB: t}
		c := testcluster.New(r, 3)
		c.RequireReleased()
		cl := c.Client()
		l := clustertest.Hold(t, cl, "a", "me")
		r.Cleanup(func() { clustertest.Give(t, cl, l) })
		r.end()
		r.wants(t, false)
		if r.text.Len() > 0 {
			t.Error("a test that passes says ", r.text.String())
		}
	})
}

func TestRequireReleasedWithoutAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &recorder{TB: t}
		c := testcluster.New(r, 3)
		c.RequireReleased()
		c.CrashLeader()
		c.CrashLeader()
		r.end()
		r.wants(t, true, "no quorum")
	})
}
