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

func TestDeadHolderIsOneRowAndPushesNoOtherOut(t *testing.T) {
	inScene(t, func(s scene) {
		s.hold("earlier", "web-2", time.Second, 0)
		for i := range 250 {
			s.hold(fmt.Sprint("many/", i, "/"), "web-1", 5*time.Second, 0)
		}
		time.Sleep(10 * time.Second)
		expiries := map[string]int{}
		for _, e := range s.read("web-").History.Events {
			expiries[fmt.Sprint(e.Holder, " +", e.More)]++
		}
		if fmt.Sprint(expiries) != "map[web-1 +249:1 web-2 +0:1]" {
			s.Error(expiries)
		}
		if h := s.read("many/0/").History; len(h.Events) > 0 || !strings.Contains(h.EventsNote, "no longer kept") {
			s.Errorf("a search for a dropped event: %+v", h)
		}
	})
}

func TestHistoryOutlastsARollout(t *testing.T) {
	inDeployment(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		locks := d.Instances()[0].Client()
		if _, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "web", TTL: 5 * time.Second}); err != nil {
			t.Fatal(err)
		}
		do("a", 0)(t.Context(), locks)
		time.Sleep(time.Minute)
		for _, old := range d.Instances() {
			d.Replace(old)
		}
		time.Sleep(2 * time.Second)
		h := overview.Read(t.Context(), byRole(d)[0].Node().Client(), "").History
		if len(h.Contended) != 1 || h.Contended[0].Waits != 1 || time.Since(h.Since) < time.Minute || len(eventsAt(t, byRole(d)[0], "expiry")) != 1 {
			t.Errorf("%+v", h)
		}
	})
}

func TestLostInstancesAreDatedBeforeTheirTakeover(t *testing.T) {
	inDeployment(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		all, killed := d.Instances(), time.Now()
		d.Kill(all[0], all[1])
		time.Sleep(2 * time.Minute)
		events := eventsAt(t, all[2], "instance_lost")
		if len(events) != 2 || events[0].Time.Sub(killed).Abs() > 10*time.Second {
			t.Errorf("killed at %v: %+v", killed, events)
		}
	})
}

func TestFrozenLeaderSaysWhyItsLockExpired(t *testing.T) {
	inDeployment(t, 4, func(t *testing.T, d *testcluster.Deployment) {
		leader := byRole(d)[0]
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); do("a", time.Hour, client.WithTTL(5*time.Second))(ctx, leader.Client()) }()
		time.Sleep(time.Second)
		d.Pause(leader)
		time.Sleep(20 * time.Second)
		d.Resume(leader)
		time.Sleep(15 * time.Second)
		cancel()
		<-done
		if events := eventsAt(t, byRole(d)[0], "expiry"); len(events) != 1 || strings.Contains(events[0].Reason, "has not said why") {
			t.Errorf("%+v", events)
		}
	})
}

func TestStuckLockStaysAWarningThroughARollout(t *testing.T) {
	inDeployment(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		locks := d.Dial()
		ctx, cancel := context.WithCancel(t.Context())
		var callers sync.WaitGroup
		defer callers.Wait()
		defer cancel()
		callers.Go(func() { do("a", time.Hour)(ctx, locks) })
		callers.Go(func() {
			for sleep(ctx, time.Second); ctx.Err() == nil; sleep(ctx, 12*time.Second) {
				do("a", 0, client.WithWait(3*time.Second), client.WithClientID("web"))(ctx, locks)
			}
		})
		time.Sleep(50 * time.Second)
		expectWarning := func(at *testcluster.Instance) {
			if v := overview.Read(ctx, at.Node().Client(), ""); !finds(v, `has held "a"`) || !finds(v, "gave up: web.") {
				t.Errorf("at %s: %v", at.Name(), v.Findings)
			}
		}
		for _, old := range d.Instances() {
			expectWarning(old)
			expectWarning(d.Replace(old))
		}
		for _, i := range d.Instances() {
			expectWarning(i)
		}
	})
}
