package overview_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

func inDeployment(t *testing.T, instances int, play func(*testing.T, *testcluster.Deployment)) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.DeployWithArbiter(t, instances)
		d.Settle()
		time.Sleep(2 * time.Second)
		play(t, d)
	})
}

func eventsAt(t *testing.T, i *testcluster.Instance, kind string) []overview.Event {
	events := overview.Read(t.Context(), i.Node().Client(), "").History.Events
	return slices.DeleteFunc(events, func(e overview.Event) bool { return e.Kind != kind })
}

// byRole returns the leader, a follower and a non-member.
func byRole(d *testcluster.Deployment) (all [3]*testcluster.Instance) {
	for _, i := range d.Instances() {
		switch node := i.Node(); {
		case node == nil:
			all[2] = i
		case node.IsLeader():
			all[0] = i
		default:
			all[1] = i
		}
	}
	return all
}

func TestInstanceThatDiesLeavesOneEvent(t *testing.T) {
	testsize.FullOnly(t)
	for role, title := range []string{"leader", "follower", "non-member"} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint(title, " ", restarts), func(t *testing.T) {
				inDeployment(t, 4, func(t *testing.T, d *testcluster.Deployment) {
					time.Sleep(5 * time.Second)
					dead := byRole(d)[role]
					d.Kill(dead)
					if time.Sleep(time.Second); restarts {
						d.Restart(dead)
					}
					time.Sleep(12 * time.Second)
					if events := eventsAt(t, byRole(d)[1], "instance_lost"); len(events) != 1 || !strings.HasPrefix(events[0].Reason, dead.Name()+" has ") {
						t.Errorf("%s has died, and the events are %+v", dead.Name(), events)
					}
				})
			})
		}
	}
}

func TestDeadMemberIsAFindingButNoFaultOfTheLeader(t *testing.T) {
	inDeployment(t, 4, func(t *testing.T, d *testcluster.Deployment) {
		time.Sleep(5 * time.Second)
		leader, dead := byRole(d)[0], byRole(d)[1]
		d.Kill(dead)
		var v overview.View
		for range 10 {
			time.Sleep(2 * time.Second)
			v = overview.Read(t.Context(), leader.Client(), "")
			if slices.ContainsFunc(v.Members, func(m overview.Member) bool { return len(m.Warnings) > 0 }) {
				t.Fatalf("a healthy member has a warning: %+v", v.Members)
			}
		}
		if len(v.Members) != 3 || !finds(v, "the last change was to") {
			t.Errorf("after the removal: %+v %v", v.Members, v.Findings)
		}
		time.Sleep(time.Minute)
		if v = overview.Read(t.Context(), leader.Client(), ""); v.State != overview.OK {
			t.Errorf("a minute later: %v", v.Findings)
		}
	})
}

func TestRolloutAndGracefulRestartLoseNoInstance(t *testing.T) {
	inDeployment(t, 4, func(t *testing.T, d *testcluster.Deployment) {
		for _, old := range d.Instances() {
			d.Replace(old)
		}
		for role := range 3 {
			time.Sleep(6 * time.Second)
			old := byRole(d)[role]
			d.Stop(old)
			d.Restart(old)
			d.Settle()
		}
		d.Stop(byRole(d)[2])
		time.Sleep(20 * time.Second)
		if events := eventsAt(t, byRole(d)[0], "instance_lost"); len(events) > 0 {
			t.Errorf("%+v", events)
		}
		if events := eventsAt(t, byRole(d)[0], "takeover"); len(events) > 0 {
			t.Errorf("%+v", events)
		}
	})
}

func TestTakeoverLeavesAnEventAndNamesTheLostLocks(t *testing.T) {
	inDeployment(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		all := d.Instances()
		if _, err := all[0].Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "pay/settle", ClientID: "web", TTL: 20 * time.Second}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		d.Kill(all[0], all[1])
		time.Sleep(2 * time.Minute)
		h := overview.Read(t.Context(), all[2].Node().Client(), "").History
		for _, want := range []string{"has emptied the history", "took the cluster over (abandoned), because the quorum was lost", "pay/settle", "expired before the takeover", all[0].Name() + " has gone", all[1].Name() + " has gone"} {
			if strings.Count(fmt.Sprint(h.Events, h.Notes), want) != 1 {
				t.Errorf("want %q once in %+v", want, h)
			}
		}
		d.Start("")
		d.Start("")
		d.Settle()
		d.Stop(all[2])
		time.Sleep(5 * time.Second)
		if events := eventsAt(t, byRole(d)[0], "takeover"); len(events) != 1 {
			t.Errorf("a later leader has the events %+v", events)
		}
	})
}

func TestOutageOfTheArbiterIsToldOnce(t *testing.T) {
	inDeployment(t, 4, func(t *testing.T, d *testcluster.Deployment) {
		viewer := byRole(d)[1]
		expect := func(state overview.Level, summary, outlook string) {
			t.Helper()
			v := overview.Read(t.Context(), viewer.Client(), "")
			told := strings.Count(fmt.Sprint(v.Findings, v.History.Notes), "cannot use the arbiter")
			if v.State != state || !strings.HasPrefix(v.Summary, summary) || told != 1 || !finds(v, outlook) || state == overview.Down && !v.CountsHidden {
				t.Errorf("%s, %s: %v %v", v.State, v.Summary, v.Findings, v.History.Notes)
			}
		}
		d.Arbiter().Cut(viewer)
		time.Sleep(25 * time.Second)
		expect(overview.Warning, "Locks work, but something", "Locks go on")
		d.Arbiter().Down()
		time.Sleep(25 * time.Second)
		expect(overview.Warning, "Locks work, but will stop", "All locks stop in ")
		time.Sleep(time.Minute)
		expect(overview.Down, "Locks do not work anywhere", "All locks have stopped")
		d.Arbiter().Heal()
		time.Sleep(30 * time.Second)
		if v, lost := overview.Read(t.Context(), viewer.Client(), ""), eventsAt(t, viewer, "instance_lost"); v.State != overview.OK || len(lost) > 0 {
			t.Errorf("afterwards: %v %+v", v.Findings, lost)
		}
	})
}
