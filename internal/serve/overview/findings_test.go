package overview_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/schedule"
)

// expect plays a fault, which returns the finding that must name it.
func expect(t *testing.T, fault string, state overview.Level, play func(s scene) string) {
	t.Run(fault, func(t *testing.T) {
		inScene(t, func(s scene) {
			want := play(s)
			if v := s.read(""); v.State != state || !finds(v, want) {
				s.Errorf("%s: %v; want %s: %s", v.State, v.Findings, state, want)
			}
		})
	})
}

func TestViewNamesTheCause(t *testing.T) {
	expect(t, "a slow disk of another member", overview.Warning, func(s scene) string {
		s.DelayDisk(s.third, 200*time.Millisecond, 0)
		for i := range 5 {
			s.hold(fmt.Sprint(i), "web-1", time.Hour, 0)
			time.Sleep(time.Second)
		}
		return name(s.third) + ": the disk is slow: a write takes 200ms"
	})
	expect(t, "another member is cut off", overview.Warning, func(s scene) string {
		s.Isolate(s.third)
		return name(s.third) + " does not answer"
	})
	expect(t, "this member is cut off", overview.Down, func(s scene) string {
		s.Isolate(s.viewer)
		time.Sleep(2 * time.Second)
		return name(s.viewer) + " reaches no other member"
	})
	expect(t, "a holder hangs", overview.Warning, func(s scene) string {
		s.hold("invoices", "web-1", time.Hour, 2)
		time.Sleep(31 * time.Second)
		return `web-1 has held "invoices" for 31s, and blocks 2 waiters`
	})
	expect(t, "a long queue stands still", overview.Warning, func(s scene) string {
		s.hold("invoices", "web-1", time.Hour, 20)
		time.Sleep(11 * time.Second)
		return `The queue of "invoices" has 20 waiters`
	})
	expect(t, "a lock expired", overview.Warning, func(s scene) string {
		s.hold("invoices", "web-1", time.Second, 0)
		time.Sleep(2 * time.Second)
		return "1 lock expired"
	})
}

func TestCandidatesOfLeadAreNoFinding(t *testing.T) {
	inScene(t, func(s scene) {
		ctx, cancel := context.WithCancel(s.Context())
		var instances sync.WaitGroup
		defer instances.Wait()
		defer cancel()
		for range 2 {
			instances.Go(func() {
				_ = client.Lead(ctx, s.Node(s.leader).Client(), "scheduler", func(ctx context.Context, _ int64) error { <-ctx.Done(); return nil })
			})
		}
		time.Sleep(time.Minute)
		if v := s.read(""); v.State != overview.OK || v.Waiters != 1 {
			s.Errorf("%s with %d waiters: %v", v.State, v.Waiters, v.Findings)
		}
		if oldest := s.Node(s.leader).Metrics(ctx).Locks.OldestWait; oldest != 0 {
			s.Errorf("the oldest waiter has waited for %v", oldest)
		}
	})
}

func TestOverdueJobComesFirstAndIsAFinding(t *testing.T) {
	inScene(t, func(s scene) {
		for job, expression := range map[string]string{"backup": "@daily", "report": "@hourly"} {
			ctx, cancel := context.WithTimeout(s.Context(), time.Second)
			_ = schedule.Run(ctx, s.Client(), job, expression, func(context.Context, time.Time, int64) error { return nil }) // it times out
			cancel()
		}
		time.Sleep(70 * time.Minute)
		if v := s.read(""); len(v.Jobs) != 2 || v.Jobs[0].Name != "report" || len(v.Findings) != 1 || !finds(v, `"report" is overdue by 10m`) {
			s.Errorf("%+v", v)
		}
		for search, want := range map[string]int{"back": 1, strings.Repeat("a", 250): 0} {
			if v := s.read(search); v.MatchingJobs != want || len(v.Jobs) != want+1 || !finds(v, `"report" is overdue`) {
				s.Errorf("search %q: %+v", search, v)
			}
		}
	})
}

func TestJobThatGaveUpOrIsAheadIsAFinding(t *testing.T) {
	inScene(t, func(s scene) {
		later := time.Now().Add(8 * time.Hour)
		for job, r := range map[string]jobrecord.Record{"backup": {Due: time.Now(), GaveUp: time.Now()}, "sync": {Due: later}} {
			r.State, r.Next = jobrecord.Done, later
			if _, err := s.Client().Acquire(s.Context(), &client.AcquireRequest{LockID: jobrecord.NewLock(job), ClientID: "schedule", Metadata: r.Metadata()}); err != nil {
				s.Fatal(err)
			}
		}
		if v := s.read(""); len(v.Findings) != 2 || !finds(v, `"backup" has given up`) || !finds(v, "in the future") {
			s.Errorf("%+v", v)
		}
	})
}

func TestSharedNameIsAFindingAndASkipIsNot(t *testing.T) {
	inScene(t, func(s scene) {
		for job, r := range map[string]jobrecord.Record{
			"a": {Skips: jobrecord.Skips{Count: 3}}, "b": {Doubled: true},
			"c": {Rival: jobrecord.Rival{Schedule: "@hourly", Replaced: time.Now(), For: 2 * time.Hour}},
		} {
			r.State, r.Due, r.Next = jobrecord.Done, time.Now(), time.Now().Add(time.Hour)
			if _, err := s.Client().Acquire(s.Context(), &client.AcquireRequest{LockID: jobrecord.NewLock(job), ClientID: "schedule", Metadata: r.Metadata()}); err != nil {
				s.Fatal(err)
			}
		}
		if v := s.read(""); len(v.Findings) != 2 || !finds(v, "runs it twice") || !finds(v, `"@hourly" keep alternating`) || v.Jobs[2].Skipped != 3 {
			s.Errorf("%+v", v)
		}
	})
}

// noting gives the first member a warning.
type noting struct {
	client.Client
	found client.Conditions
}

func (n noting) GetStatus(ctx context.Context, req *client.GetStatusRequest) (*client.ClusterStatus, error) {
	status, err := n.Client.GetStatus(ctx, req)
	if err == nil {
		status.Members[0].Conditions = &n.found
	}
	return status, err
}

func TestViewHasTheVerdictOfTheCommand(t *testing.T) {
	inScene(t, func(s scene) {
		const note = "what the leader has found"
		for found, want := range map[client.Conditions]overview.Level{{TwoClusters: note}: overview.Down, {PendingChange: note}: overview.Warning} {
			if v := overview.Read(s.Context(), noting{s.Client(), found}, ""); v.State != want || len(v.Findings) != 1 || !finds(v, note) {
				s.Errorf("%s: %v; want %s: %s", v.State, v.Findings, want, note)
			}
		}
	})
}
