package overview_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/testcluster"
)

// audience follows the stream of each instance, through its client, as `raftlock top` does. That
// needs a ready instance. A test of package instance follows the page from an instance's very start.
type audience struct {
	t       *testing.T
	d       *testcluster.Deployment
	ends    map[*testcluster.Instance]context.CancelFunc
	streams sync.WaitGroup
}

func (a *audience) follow(i *testcluster.Instance) {
	ctx, cancel := context.WithCancel(a.t.Context())
	a.ends[i] = cancel
	a.streams.Go(func() {
		views := 0
		for v := range overview.Follow(ctx, i.Client(), "") {
			if views++; v.State != overview.OK {
				a.t.Errorf("%s at %s: %s: %v", i.Name(), time.Now().Format(time.StampMilli), v.Summary, v.Findings)
			}
		}
		if views == 0 {
			a.t.Errorf("%s has shown nothing", i.Name())
		}
	})
}

func (a *audience) start() {
	i := a.d.StartEphemeral("")
	<-i.Ready()
	a.follow(i)
	time.Sleep(3 * time.Second)
}

func (a *audience) stop(i *testcluster.Instance) {
	i.Leave()
	time.Sleep(1100 * time.Millisecond) // its host drains, and still serves the page
	a.ends[i]()
	a.d.Stop(i)
}

func TestEveryStreamStaysCalmThroughPlannedChanges(t *testing.T) {
	inDeployment(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		a := &audience{t: t, d: d, ends: map[*testcluster.Instance]context.CancelFunc{}}
		for _, i := range d.Instances() {
			a.follow(i)
		}
		for _, old := range d.Instances() {
			a.start()
			a.stop(old)
		}
		for _, old := range d.Instances()[:2] {
			a.stop(old)
		}
		time.Sleep(40 * time.Second)
		for range 4 {
			a.start()
		}
		time.Sleep(10 * time.Second)
		for _, end := range a.ends {
			end()
		}
		a.streams.Wait()
	})
}

func TestCrashShowsAtOnceAndAStopOnlyIfItLasts(t *testing.T) {
	inDeployment(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		leader, follower := byRole(d)[0], byRole(d)[1]
		d.Stop(follower)
		time.Sleep(time.Second)
		if v := overview.Read(t.Context(), leader.Client(), ""); v.State != overview.OK {
			t.Errorf("after a stop: %v", v.Findings)
		}
		d.Restart(follower)
		d.Settle()
		time.Sleep(3 * time.Second)
		leader, follower = byRole(d)[0], byRole(d)[1]
		d.Kill(follower)
		if v := overview.Read(t.Context(), leader.Client(), ""); v.State != overview.Warning || !finds(v, follower.Name()+" does not answer") || len(v.Findings[0].Advice) == 0 {
			t.Errorf("after a crash: %s: %v", v.State, v.Findings)
		}
	})
}

func TestLostQuorumIsOneFindingAndItsTakeoverIsInformation(t *testing.T) {
	inDeployment(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		all := d.Instances()
		d.Kill(all[0], all[1])
		time.Sleep(25 * time.Second)
		v := overview.Read(t.Context(), all[2].Client(), "")
		if !strings.HasPrefix(v.Summary, "Locks do not work anywhere: an instance takes over in ") || !finds(v, "No instance can serve") || finds(v, "has no answer from a leader") {
			t.Errorf("%s: %v %v", v.Summary, v.Findings, v.History.Notes)
		}
		time.Sleep(4 * time.Minute)
		if v = overview.Read(t.Context(), all[2].Client(), ""); v.State != overview.OK || !finds(v, "because the quorum was lost") || !finds(v, "ends an hour after") || len(v.Members[0].Warnings) > 0 {
			t.Errorf("%s: %v %+v", v.State, v.Findings, v.Members)
		}
	})
}

func TestManyLongTTLsAreInformationThatEnds(t *testing.T) {
	inDeployment(t, 1, func(t *testing.T, d *testcluster.Deployment) {
		locks := d.Instances()[0].Client()
		var releases []*client.ReleaseRequest
		for i := range 40 {
			res, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: fmt.Sprint(i), ClientID: "web", TTL: 2 * time.Minute})
			if err != nil {
				t.Fatal(err)
			}
			releases = append(releases, &client.ReleaseRequest{LockID: res.Lock.LockID, ClientID: "web", Version: res.Lock.Version})
		}
		time.Sleep(30 * time.Second)
		const note = "more than 32 locks have a long TTL"
		if v := overview.Read(t.Context(), locks, ""); v.State != overview.OK || !finds(v, note) || !finds(v, "DefaultTTL") || len(v.Members[0].Warnings) > 0 {
			t.Errorf("%s: %v %+v", v.State, v.Findings, v.Members)
		}
		for _, req := range releases {
			if _, err := locks.Release(t.Context(), req); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(7 * time.Minute)
		if v := overview.Read(t.Context(), locks, ""); v.State != overview.OK || finds(v, note) {
			t.Errorf("after their release: %s: %v", v.State, v.Findings)
		}
	})
}

func TestDeadMemberIsNeverJoiningAndItsWarningOutlastsTheNextChange(t *testing.T) {
	inDeployment(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		leader, dead := byRole(d)[0], byRole(d)[1]
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		var streams sync.WaitGroup
		for phase := range 10 {
			streams.Go(func() {
				time.Sleep(time.Duration(phase) * 50 * time.Millisecond)
				for v := range overview.Follow(ctx, leader.Client(), "") {
					if finds(v, dead.Name()+" is joining") {
						t.Errorf("%v", v.Findings)
					}
				}
			})
		}
		d.Kill(dead)
		streams.Wait()
		<-d.StartEphemeral("").Ready()
		time.Sleep(10 * time.Second)
		if v := overview.Read(t.Context(), leader.Client(), ""); len(v.Members) != 3 || !finds(v, "because "+dead.Name()+" is dead") {
			t.Errorf("after the replacement: %+v %v", v.Members, v.Findings)
		}
	})
}
