package overview_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

var patient = client.WithWait(time.Hour)

// arrive starts a caller after each pause, however many wait.
func (s scene) arrive(pause time.Duration, work func(context.Context, client.Client)) {
	var callers sync.WaitGroup
	s.Cleanup(callers.Wait)
	s.repeat(1, pause, func(ctx context.Context, locks client.Client) {
		callers.Go(func() { work(ctx, locks) })
	})
}

func TestQueueThatMovesIsNoWarning(t *testing.T) {
	for title, play := range map[string]func(scene){
		"a burst":             func(s scene) { s.repeat(25, time.Hour, do("a", 500*time.Millisecond, patient)) },
		"a burst that drains": func(s scene) { s.repeat(60, time.Hour, do("a", 3*time.Second, patient)) },
		"12 callers in turn":  func(s scene) { s.repeat(12, 0, do("a", 3*time.Second, patient)) },
		"40 callers in turn":  func(s scene) { s.repeat(40, 0, do("a", 3*time.Second, patient)) },
		"urgent callers pass a long queue": func(s scene) {
			s.repeat(20, 0, do("a", 3*time.Second, patient))
			s.repeat(1, time.Second, do("a", time.Second, patient, client.WithPriority(1)))
		},
		"a burst behind a long queue": func(s scene) {
			s.repeat(12, 0, do("a", 3*time.Second, patient))
			time.Sleep(time.Minute)
			s.repeat(30, time.Hour, do("a", 3*time.Second, patient))
		},
	} {
		t.Run(title, func(t *testing.T) {
			inScene(t, func(s scene) {
				play(s)
				time.Sleep(200 * time.Millisecond)
				for range 22 {
					if v := s.read(""); v.State != overview.OK {
						s.Fatal(v.Findings)
					}
					time.Sleep(7 * time.Second)
				}
			})
		})
	}
}

func TestQueueThatFailsItsCallersIsAWarning(t *testing.T) {
	starve := func(s scene) {
		s.repeat(3, 0, do("a", 2*time.Second, patient))
		time.Sleep(time.Second)
		s.repeat(1, 0, do("a", time.Second, patient, client.WithPriority(-1)))
	}
	for title, c := range map[string]struct {
		play func(scene)
		want string
	}{
		"it grows for good":          {func(s scene) { s.arrive(time.Second, do("a", 3*time.Second, patient)) }, "faster than it moves"},
		"only timeouts keep it flat": {func(s scene) { s.arrive(time.Second, do("a", 3*time.Second, client.WithWait(time.Minute))) }, "faster than it moves"},
		"a waiter starves":           {starve, "higher priority"},
	} {
		t.Run(title, func(t *testing.T) {
			inScene(t, func(s scene) {
				c.play(s)
				time.Sleep(50500 * time.Millisecond)
				for range 12 {
					time.Sleep(11 * time.Second)
					if v := s.read("another lock"); v.State != overview.Warning || !finds(v, c.want) {
						s.Fatalf("with %d waiters: %v", v.Waiters, v.Findings)
					}
				}
			})
		})
	}
}

func TestRestartThatThePageAdvisesEndsTheOutage(t *testing.T) {
	inDeployment(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		all := d.Instances()
		d.Kill(all[:2]...)
		time.Sleep(15 * time.Second)
		if v := overview.Read(t.Context(), all[2].Client(), ""); !finds(v, "Restart the instances that have died") || finds(v, "does not help") {
			t.Errorf("%s: %v", v.Summary, v.Findings)
		}
		d.Restart(all[0])
		time.Sleep(10 * time.Second)
		if v := overview.Read(t.Context(), all[2].Client(), ""); v.State == overview.Down {
			t.Errorf("after the restart: %s: %v", v.Summary, v.Findings)
		}
	})
}

func TestCallersOverHTTPHaveTheirNames(t *testing.T) {
	inScene(t, func(s scene) {
		request := func(lock, caller string) *client.AcquireRequest {
			return &client.AcquireRequest{
				LockID: lock, ClientID: "http-1", TTL: time.Second, Wait: true, WaitTimeout: time.Hour, Metadata: map[string]string{input.CallerKey: caller},
			}
		}
		s.hold("held", "web-1", time.Hour, 0)
		s.repeat(1, time.Hour, func(ctx context.Context, locks client.Client) {
			_, _ = locks.Acquire(ctx, request("left", "bob at 10.0.0.2"))   // the event shows the grant
			_, _ = locks.Acquire(ctx, request("held", "alice at 10.0.0.1")) // it waits until the end
		})
		time.Sleep(3 * time.Second)
		v := s.read("")
		if queue := v.Locks[0].Queue; len(queue) != 1 || queue[0].Caller != "alice at 10.0.0.1" || v.History.Events[0].Caller != "bob at 10.0.0.2" {
			s.Errorf("%+v, %+v", v.Locks, v.History.Events)
		}
	})
}

func TestNewVoterAgreesOnExpiries(t *testing.T) {
	inDeployment(t, 4, func(t *testing.T, d *testcluster.Deployment) {
		if _, err := byRole(d)[0].Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "c", TTL: time.Second}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		d.Stop(byRole(d)[1])
		d.Settle()
		for _, want := range []int32{1, 0} {
			for _, i := range d.Instances() {
				if v := overview.Read(t.Context(), i.Node().Client(), "another lock"); v.Expired != want || finds(v, "1 lock expired") != (want == 1) {
					t.Errorf("%s counts %d, want %d: %v", i.Name(), v.Expired, want, v.Findings)
				}
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestNameDoesNotReverseAWarning(t *testing.T) {
	inScene(t, func(s scene) {
		s.hold("a\u202eb", "web\u202e", time.Hour, 1)
		time.Sleep(31 * time.Second)
		f := s.read("").Findings[0]
		if !strings.Contains(f.Text, `"a\u202eb"`) || strings.Contains(fmt.Sprint(f.Text, f.Advice, f.Command), "\u202e") || f.Lock != "a\u202eb" {
			s.Errorf("%+q", fmt.Sprint(f))
		}
	})
}

func TestWarningSaysThatTheHolderIsGone(t *testing.T) {
	inDeployment(t, 4, func(t *testing.T, d *testcluster.Deployment) {
		viewer, holder := byRole(d)[0].Node().Client(), byRole(d)[2]
		id := client.NewClientID("") + "@" + holder.Name()
		if _, err := holder.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: id, TTL: 5 * time.Minute}); err != nil {
			t.Fatal(err)
		}
		if _, err := viewer.EnqueueWaiter(t.Context(), &client.EnqueueWaiterRequest{LockID: "a", ClientID: "w", Timeout: time.Hour}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(31 * time.Second)
		if v := overview.Read(t.Context(), viewer, ""); !finds(v, "If it hangs") {
			t.Errorf("while it runs: %v", v.Findings)
		}
		d.Kill(holder)
		time.Sleep(12 * time.Second)
		if v := overview.Read(t.Context(), viewer, ""); !finds(v, "It is gone") || finds(v, "If it hangs") {
			t.Errorf("after its death: %v", v.Findings)
		}
	})
}

// The spare instance needs longer than the survivor to reconnect to the database.
func TestTakeoverLosesOnlyTheInstancesThatHaveDied(t *testing.T) {
	inDeployment(t, 4, func(t *testing.T, d *testcluster.Deployment) {
		spare := byRole(d)[2]
		voters := slices.DeleteFunc(d.Instances(), func(i *testcluster.Instance) bool { return i == spare })
		d.Kill(voters[:2]...)
		d.Partition(spare)
		d.Arbiter().Down()
		time.Sleep(20 * time.Second)
		d.Arbiter().Heal()
		d.Arbiter().Cut(spare)
		for overview.Read(t.Context(), voters[2].Client(), "").LocksError != "" {
			time.Sleep(time.Second)
		}
		time.Sleep(15 * time.Second)
		d.Heal()
		d.Arbiter().Heal()
		time.Sleep(40 * time.Second)
		if lost := fmt.Sprint(eventsAt(t, voters[2], "instance_lost")); strings.Contains(lost, spare.Name()) || strings.Count(lost, "gone silent") != 2 {
			t.Errorf("two voters have died, and %s has run throughout: %s", spare.Name(), lost)
		}
	})
}

func TestPausedJobThatGaveUpIsNoWarning(t *testing.T) {
	inScene(t, func(s scene) {
		r := jobrecord.Record{State: jobrecord.Done, Due: time.Now(), GaveUp: time.Now(), Next: time.Now().Add(time.Hour)}
		if _, err := s.Client().Acquire(s.Context(), &client.AcquireRequest{LockID: jobrecord.NewLock("backup"), ClientID: "schedule", Metadata: r.Metadata()}); err != nil {
			s.Fatal(err)
		}
		if err := schedule.Pause(s.Context(), s.Client(), "backup"); err != nil {
			s.Fatal(err)
		}
		if v := s.read(""); v.State != overview.OK || len(v.Jobs) != 1 || v.Jobs[0].GaveUp.IsZero() {
			s.Errorf("%v, %+v", v.Findings, v.Jobs)
		}
	})
}
