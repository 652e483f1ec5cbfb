package stores_test

import (
	"fmt"
	"syscall"
	"time"
)

// comebackRows have the times in which locks return after a crash, with the default settings.
var comebackRows = []healingRow{
	{"each successor lives for 15 s in a new pod", false, func(f *fleet) { loopRestarts(f, false) }},
	{"each successor lives for 15 s in the same pod", false, func(f *fleet) { loopRestarts(f, true) }},
	{"a plain call waits for the takeover", false, callAfterCrash},
	{"one of two crashes while the database restarts", false, crashDuringRestart},
	{"one of ten stops during a long outage", false, stopDuringOutage},
	{"three crash, and two return with their directories", false, returnWithDirectories},
	{"all stop while one drains", false, stopTogether},
}

// A pod's address stays, but no directory does.
func loopRestarts(f *fleet, samePod bool) {
	const life, limit = 15 * time.Second, 150 * time.Second
	machines := []*machine{f.newMachine(newHost(f.t)), f.newMachine(newHost(f.t))}
	pods := f.startOnEach(machines...)
	killed := time.Now()
	for len(f.events.find(killed, "", "granted", "")) == 0 && time.Since(killed) < 2*limit {
		f.kill(pods...)
		for i, m := range machines {
			if m.lose("home", "tmp", "shm"); !samePod {
				m = f.newMachine(newHost(f.t))
			}
			pods[i] = m.start()
			pods[i].tell("probe")
		}
		<-time.After(life)
	}
	f.report("a restart loop: a lock is granted", f.awaitEvent(killed, "", "granted", "").at.Sub(killed), limit)
}

func callAfterCrash(f *fleet) {
	f.kill(f.startAtWork(1)...)
	killed, next := time.Now(), f.start(1)[0]
	next.tell("do migration")
	f.report("one call of Do runs", f.awaitEvent(killed, next.name, "ran", "migration").at.Sub(killed), f.healTime())
}

// The restart is a clean one. A crash would make the server another primary.
func crashDuringRestart(f *fleet) {
	startServer, stopServer := ownPostgreSQL(f)
	startServer()
	voters := f.startAtWork(2)
	stopServer()
	<-time.After(5 * time.Second)
	f.kill(voters[0])
	<-time.After(15 * time.Second)
	startServer()
	f.serves(voters[1], "the database returns", time.Now(), 15*time.Second)
}

func stopDuringOutage(f *fleet) {
	voters := f.firstStart(10)
	before := f.stored()
	setDatabase(reset, f.running...)
	<-time.After(30 * time.Second)
	f.signal(syscall.SIGTERM, voters[1])
	<-time.After(90 * time.Second)
	f.awaitExit(voters[1])
	setDatabase(passing, f.running...)
	f.serves(f.remote, "the database returns", time.Now(), 15*time.Second)
	f.checkSameGeneration(before)
}

// The leader, which has most likely written the record last, stays down.
func returnWithDirectories(f *fleet) {
	machines := []*machine{f.newMachine(newHost(f.t)), f.newMachine(newHost(f.t)), f.newMachine(newHost(f.t))}
	pods := f.startOnEach(machines...)
	leader, before, killed := f.settle()[0], f.stored(), time.Now()
	f.kill(pods...)
	for i, m := range machines {
		if pods[i] != leader {
			m.start()
		}
	}
	f.serves(f.running[0], "two of three return", killed, 10*time.Second)
	f.checkSameGeneration(before)
}

// Each of the two is the slow one once, so that at least once the other is likely to keep the vote.
func stopTogether(f *fleet) {
	const drain = 35 * time.Second
	for slow := range 2 {
		var pods []*pod
		for i := range 2 {
			if f.drain = 0; i == slow {
				f.drain = drain
			}
			pods = append(pods, f.start(1)...)
			f.serves(pods[i], fmt.Sprint("the start of instance ", i+1), time.Now(), 20*time.Second)
		}
		f.awaitTolerance()
		f.signal(syscall.SIGTERM, pods...)
		<-time.After(drain - 5*time.Second)
		f.serves(pods[slow], "late in its drain", time.Now(), 2*time.Second)
		f.awaitExit(pods...)
	}
}
