package stores_test

import (
	"flag"
	"fmt"
	"testing"
	"time"
)

var releasedService = flag.String("arbiter.old", "", "internal/service, built in the last release")

func TestArbiterUpgrade(t *testing.T) {
	if *releasedService == "" {
		t.Skip("needs an older build: make arbiter-rollout")
	}
	generated := func(n int) func(*fleet) {
		return func(f *fleet) { f.withoutJoin, f.secrets = true, ""; upgradeAndRollBack(f, n) }
	}
	runRows(t, newFleetConfig(t), []healingRow{
		{name: "three with Join", run: func(f *fleet) { upgradeAndRollBack(f, 3) }},
		{name: "three with their own secret", run: func(f *fleet) { f.withoutJoin = true; upgradeAndRollBack(f, 3) }},
		{name: "three with a generated secret", run: generated(3)},
		{name: "two with a generated secret", run: generated(2)},
		{name: "one with a generated secret", run: generated(1)},
		{name: "stops with held locks", run: stopWithHeldLocks},
	})
}

// upgradeAndRollBack changes the build and changes it back: first with rollouts, which pass on the log, and then
// with stops of all instances, after which only the arbiter's rows have the finished work.
func upgradeAndRollBack(f *fleet, n int) {
	builds := []string{f.program, *releasedService}
	f.program = *releasedService
	f.firstStart(n)
	f.work(f.remote)
	f.awaitWork(f.remote)
	work := &upgradeWork{fleet: f}
	work.joinIn(f.running...)
	f.awaitEvent(time.Time{}, "", "ran", "idle")
	f.ask("pause idle", "paused", f.remote)
	paused := time.Now()

	for _, f.program = range builds {
		for _, old := range f.instances() {
			next := f.start(1)[0]
			f.await(next.name+" is ready", func() bool { return f.status(next).subject != "unready" })
			work.joinIn(next)
			f.stop(old)
		}
		f.settle()
	}
	f.keep(append(f.instances(), f.remote)...)
	if lost := f.events.all("lost", ""); len(lost) > 0 {
		f.t.Errorf("the rollouts have lost locks: %v", lost)
	}

	f.ask("rest", "rests", f.remote)
	for _, f.program = range builds {
		f.stop(f.running...)
		stopped := time.Now()
		f.serves(f.start(n)[0], "all have stopped", stopped, f.healTime())
		work.joinIn(f.running...)
	}
	work.checkNothingIsRepeated()
	if runs := f.events.find(paused.Add(time.Second), "", "ran", "idle"); len(runs) > 0 {
		f.t.Errorf("the paused job has run: %v", runs)
	}
}

// stopWithHeldLocks stops the only instance while a remote program holds a lock, and starts the other build or the same.
// In either direction, the holder keeps that lock, and the fleet checks that it gets no second one.
func stopWithHeldLocks(f *fleet) {
	own := f.program
	f.withoutJoin, f.program = true, *releasedService
	f.firstStart(1)
	for n, next := range []string{own, own, *releasedService} {
		lock := fmt.Sprint("order/", n)
		f.remote.tell("hold-long " + lock)
		before := f.awaitEvent(time.Time{}, f.remote.name, "holds", lock)
		f.stop(f.instances()...)
		f.program = next
		stopped, successor := time.Now(), f.start(1)[0]
		successor.tell("hold " + lock)
		f.serves(successor, "a stop with a held lock", stopped, 10*time.Second+2*f.ttl)
		after := f.awaitEvent(stopped.Add(2*f.ttl+5*time.Second), "", "holds", lock)
		if after.number != before.number {
			f.t.Errorf("%v has become %v", before, after)
		}
		f.ask("rest", "rests", f.remote, successor)
	}
}

// upgradeWork has one piece for each instance that has ever started.
type upgradeWork struct {
	*fleet
	pieces []string
}

// joinIn makes pods hold locks, run the jobs, finish a piece of their own, and ask for all earlier pieces again.
func (w *upgradeWork) joinIn(pods ...*pod) {
	w.t.Helper()
	for _, p := range pods {
		w.work(p)
		p.tell("job report", "job idle", "fenced-job bills")
		w.pieces = append(w.pieces, "piece/"+p.name)
		for _, piece := range w.pieces {
			p.tell("once " + piece)
		}
		for _, piece := range w.pieces {
			w.awaitEvent(time.Time{}, p.name, "returned", piece)
		}
	}
	w.awaitWork(pods...)
	now := time.Now()
	w.awaitEvent(now, "", "ran", "report")
	w.awaitEvent(now, "", "ran", "bills")
}

func (w *upgradeWork) checkNothingIsRepeated() {
	w.checkEachRunOnce("report")
	w.checkEachRunOnce("bills")
	for _, piece := range w.pieces {
		if runs := w.events.all("ran", piece); len(runs) != 1 {
			w.t.Errorf("%s has run as %v", piece, runs)
		}
	}
}
