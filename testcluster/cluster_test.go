package testcluster_test

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/testcluster"
)

func TestAcquireRelease(t *testing.T) {
	for _, size := range []int{1, 3, 5} {
		c := testcluster.New(t, size)
		for i := range size {
			cl := c.ClientOn(i)
			res, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me"})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "you"}); !errors.Is(err, client.ErrLockHeld) {
				t.Fatal(err)
			}
			info, err := cl.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"})
			if err != nil || info.Version != res.Lock.Version {
				t.Fatal(info, err)
			}
			if _, err := cl.Release(t.Context(), &client.ReleaseRequest{LockID: "a", ClientID: "me", Version: res.Lock.Version}); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		cl := c.Client()
		begun := time.Now()
		_, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me", TTL: 30 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		crashed := c.CrashLeader()
		res, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "you", Wait: true})
		if err != nil {
			t.Fatal(err)
		}
		took := time.Since(begun)
		t.Log("granted after", took, res.Lock)
		if took < 30*time.Second || took > 32*time.Second {
			t.Error("wrong time", took)
		}
		c.Restart(crashed)
	})
}

// Who is in no group of a partition is alone.
func TestPartition(t *testing.T) {
	clustertest.Bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		for _, groups := range [][][]int{{{0, 1, 2}}, {{2, 3, 4}, {0}}, {{0, 2}, {0, 4}}, {{1, 3}, {4, 2, 0}}} {
			c.Partition(groups...)
			time.Sleep(2 * time.Second)
			leader := c.Leader()
			for i := range 5 {
				reached := i == leader
				for _, group := range groups {
					reached = reached || slices.Contains(group, leader) && slices.Contains(group, i)
				}
				if _, err := c.ClientOn(i).Health(t.Context(), &client.HealthRequest{}); (err == nil) != reached {
					t.Errorf("partition %v, leader %d: the health of member %d is %v", groups, leader, i, err)
				}
			}
			c.Heal()
			time.Sleep(2 * time.Second)
		}
	})
}

// New waits for no election time-out.
func TestNewHasALeaderAtOnce(t *testing.T) {
	for _, size := range []int{1, 2, 3, 5, 9} {
		synctest.Test(t, func(t *testing.T) {
			begun := time.Now()
			testcluster.New(t, size)
			clustertest.Within(t, "the time until there is a leader", time.Since(begun), 0, 2*clustertest.Beat)
		})
	}
}

// BenchmarkNew is a cluster's start until it has a leader, in real time, and its end.
func BenchmarkNew(b *testing.B) {
	for _, size := range []int{1, 3, 5} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				b.StopTimer()
				r := &recorder{TB: b}
				b.StartTimer()
				testcluster.New(r, size)
				b.StopTimer()
				r.end()
				b.StartTimer()
			}
		})
	}
}

// A unit test links what a member and a client are, and of gRPC no more beside that
// than WithGRPC serves with: no log on disk, no sockets, no loggers or metrics.
func TestLinksNoMoreThanItNeeds(t *testing.T) {
	needed := slices.Concat(depsOf(t, "../client", ".."), []string{
		"github.com/raftlock/raftlock/access",
		"github.com/raftlock/raftlock/internal/join/instance",     // for Deploy
		"github.com/raftlock/raftlock/internal/adapter/logstate",  // likewise
		"github.com/raftlock/raftlock/internal/join/operator",     // likewise
		"github.com/raftlock/raftlock/internal/join/protocol",     // likewise
		"github.com/raftlock/raftlock/internal/join/tunnel",       // likewise
		"github.com/raftlock/raftlock/internal/join/autopilot",    // likewise
		"github.com/raftlock/raftlock/internal/join/bootstrap",    // likewise
		"github.com/raftlock/raftlock/internal/join/census",       // likewise
		"github.com/raftlock/raftlock/internal/join/contacts",     // likewise
		"github.com/raftlock/raftlock/internal/join/links",        // likewise
		"github.com/raftlock/raftlock/internal/join/liverecovery", // likewise
		"github.com/raftlock/raftlock/internal/join/arbitration",  // likewise
		"github.com/raftlock/raftlock/internal/join/mandate",      // likewise
		"github.com/raftlock/raftlock/internal/join/workcopy",     // likewise
		"github.com/raftlock/raftlock/internal/base/statustext",   // likewise
		"github.com/raftlock/raftlock/internal/base/asciijson",    // likewise
		"github.com/raftlock/raftlock/arbiter",                    // likewise
		"github.com/raftlock/raftlock/fence",                      // for arbiter; both use only the standard library
		"github.com/raftlock/raftlock/internal/base/dbsupport",    // for fence
		"github.com/raftlock/raftlock/internal/jobrecord",         // for RequireReleased
		"github.com/raftlock/raftlock/internal/grouprecord",       // for guard
		"github.com/raftlock/raftlock/internal/base/connlimit",
		"github.com/raftlock/raftlock/internal/base/presence",
		"github.com/raftlock/raftlock/internal/base/proof",
		"github.com/raftlock/raftlock/internal/serve/graceful",
		"github.com/raftlock/raftlock/internal/serve/guard",
		"github.com/raftlock/raftlock/testcluster",
		"github.com/raftlock/raftlock/history",
		"github.com/raftlock/raftlock/internal/serve/lockservice",
		"github.com/raftlock/raftlock/internal/serve/verdict",
		"github.com/raftlock/raftlock/internal/testutil/clusterhooks",
		"github.com/raftlock/raftlock/internal/testutil/lockcheck",
		"github.com/raftlock/raftlock/internal/testutil/memnet",
		"github.com/raftlock/raftlock/internal/testutil/sqldriver",
	})
	for _, dep := range depsOf(t, ".") {
		module, _, _ := strings.Cut(dep, "/")
		standard := !strings.Contains(module, ".")
		served := strings.HasPrefix(dep, "google.golang.org/grpc/health/") || strings.HasPrefix(dep, "google.golang.org/grpc/reflection") ||
			strings.HasPrefix(dep, "google.golang.org/protobuf/") || dep == "google.golang.org/grpc/test/bufconn"
		if !standard && !served && !slices.Contains(needed, dep) {
			t.Errorf("testcluster links %s", dep)
		}
	}
}

func depsOf(t *testing.T, dirs ...string) []string {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", append([]string{"list", "-deps"}, dirs...)...)
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.Fields(string(out))
}

// Programs may compare clients, and use them as keys.
var _ map[testcluster.Client]bool
