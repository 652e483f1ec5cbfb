package stores_test

import (
	"slices"
	"time"
)

func (f *fleet) await(what string, holds func() bool) {
	f.t.Helper()
	for deadline := time.Now().Add(patience); !holds(); <-time.After(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			f.t.Fatalf("not within %v: %s", patience, what)
		}
	}
}

// awaitEvent returns the first event that eventFile.find finds.
func (f *fleet) awaitEvent(since time.Time, who, kind, subject string) sighting {
	f.t.Helper()
	var found []sighting
	f.await(who+" "+kind+" "+subject, func() bool {
		found = f.events.find(since, who, kind, subject)
		return len(found) > 0
	})
	return found[0]
}

// ask gives pods a command, and waits until each has noted an event of the given kind.
func (f *fleet) ask(command, kind string, pods ...*pod) {
	f.t.Helper()
	asked := time.Now()
	for _, p := range pods {
		p.tell(command)
	}
	for _, p := range pods {
		f.awaitEvent(asked, p.name, kind, "")
	}
}

// serves waits until a pod gets a new lock, and prints how long after an event that was.
func (f *fleet) serves(p *pod, event string, at time.Time, limit time.Duration) {
	f.t.Helper()
	asked := time.Now()
	f.ask("probe", "probed", p)
	f.report(event+": "+p.name+" is served", f.awaitEvent(asked, p.name, "granted", "").at.Sub(at), limit)
}

func (f *fleet) report(what string, took, limit time.Duration) {
	f.t.Helper()
	f.t.Logf("%s after %.1f s (limit %.0f s)", what, took.Seconds(), limit.Seconds())
	if f.timed && took > limit {
		f.t.Error("that is too late")
	}
}

// healTime is how long a cluster may take to serve again after it has lost its quorum.
func (f *fleet) healTime() time.Duration { return f.grace + f.ttl + 25*time.Second }

// status is the last that a pod has said about its role.
func (f *fleet) status(p *pod) sighting {
	said := f.events.find(time.Time{}, p.name, "is", "")
	if len(said) == 0 {
		return sighting{subject: "unready"}
	}
	return said[len(said)-1]
}

// settle waits until all instances are ready, and up to three vote. It returns those, the leader first.
func (f *fleet) settle() (voters []*pod) {
	f.t.Helper()
	f.await("the cluster has all its voters", func() bool {
		roles := map[string][]*pod{}
		for _, p := range f.running {
			role := f.status(p).subject
			roles[role] = append(roles[role], p)
		}
		voters = slices.Concat(roles["leader"], roles["voter"])
		return len(roles["leader"]) == 1 && len(voters) == min(3, len(f.running)) && len(voters)+len(roles["client"]) == len(f.running)
	})
	return voters
}

// awaitTolerance waits until the leader says that one voter may fail.
func (f *fleet) awaitTolerance() (voters []*pod) {
	f.t.Helper()
	f.await("one voter may fail", func() bool {
		voters = f.settle()
		return f.status(voters[0]).number == 1
	})
	return voters
}

// work makes pods contend for two locks: "busy" is passed on, and "kept" is not. Each also holds its own.
func (f *fleet) work(pods ...*pod) {
	for _, p := range pods {
		p.tell("share busy", "hold kept", "hold own/"+p.name)
	}
}

// awaitWork waits until pods hold their own locks, and somebody has each of the contended ones.
func (f *fleet) awaitWork(pods ...*pod) {
	f.t.Helper()
	now := time.Now()
	for _, p := range pods {
		f.awaitEvent(now, p.name, "holds", "own/"+p.name)
	}
	f.awaitEvent(now, "", "holds", "busy")
	f.awaitEvent(now, "", "holds", "kept")
}

// keep checks that pods have never lost their own locks, also a full TTL from now. A short TTL
// does not survive on an overloaded machine, so it checks that only in a timed run.
func (f *fleet) keep(pods ...*pod) {
	f.t.Helper()
	if !f.timed {
		return
	}
	later := time.Now().Add(f.ttl)
	for _, p := range pods {
		first, last := f.awaitEvent(time.Time{}, p.name, "holds", "own/"+p.name), f.awaitEvent(later, p.name, "holds", "own/"+p.name)
		if lost := f.events.find(time.Time{}, p.name, "lost", ""); len(lost) > 0 || first.number != last.number {
			f.t.Errorf("%s has lost a lock: %v; it began with %v, and ends with %v", p.name, lost, first, last)
		}
	}
}

// checkEachRunOnce checks that a job has run for each second, and for none twice.
func (f *fleet) checkEachRunOnce(job string) {
	f.t.Helper()
	runs := f.events.all("ran", job)
	for i, run := range runs[1:] {
		if run.number != runs[i].number+1 {
			f.t.Errorf("the job has repeated or skipped a due time:\n%v\n%v", runs[i], run)
		}
	}
}
