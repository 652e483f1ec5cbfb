package stores_test

import (
	"strings"
	"syscall"
	"time"
)

// quietRows fail on any warning, and on any exit code but 0.
var quietRows = []healingRow{
	{"rollouts and restarts of one are quiet", false, func(f *fleet) { rollAndRestart(f, 1) }},
	{"rollouts and restarts of two are quiet", false, func(f *fleet) { rollAndRestart(f, 2) }},
	{"rollouts and restarts of three are quiet", false, func(f *fleet) { rollAndRestart(f, 3) }},
	{"restarts after kill -9 do not blame the secret", false, restartAfterKills},
}

func rollAndRestart(f *fleet, n int) {
	var machines []*machine
	var pods []*pod
	lead := func(m *machine) *pod {
		p := m.start()
		p.tell("lead")
		return p
	}
	terminate := func(pods ...*pod) {
		f.signal(syscall.SIGTERM, pods...)
		f.awaitExit(pods...)
	}
	for i := range n {
		machines = append(machines, f.newMachine(newHost(f.t)))
		pods = append(pods, lead(machines[i]))
	}
	f.settle()
	for i, old := range pods { // a rollout
		machines[i] = f.newMachine(newHost(f.t))
		pods[i] = lead(machines[i])
		f.await("the new instance is ready", func() bool { return f.status(pods[i]).subject != "unready" })
		terminate(old)
	}
	for range 2 {
		for i, m := range machines { // one restart after the other
			terminate(pods[i])
			pods[i] = lead(m)
			f.settle()
		}
		terminate(pods...) // all at once
		for i, m := range machines {
			pods[i] = lead(m)
		}
		f.settle()
	}
	f.awaitEvent(time.Now(), "", "holds", "leader")
	terminate(pods...)
	f.forbidInLogs("level=WARN", "level=ERROR")
}

// The others dial a voter that restarts, and it dials them, while its database is slow to answer.
func restartAfterKills(f *fleet) {
	machines := []*machine{f.newMachine(newHost(f.t)), f.newMachine(newHost(f.t)), f.newMachine(newHost(f.t))}
	pods := f.startOnEach(machines...)
	for i, m := range machines {
		f.kill(pods[i])
		setDatabase(stalled, m.link)
		pods[i] = m.start()
		<-time.After(4 * time.Second)
		setDatabase(passing, m.link)
		f.awaitTolerance()
	}
	f.forbidInLogs("same secret", "for clients only", "rejected a connection", "handshake")
}

// forbidInLogs allows the warning about a busy host, which the other rows cause.
func (f *fleet) forbidInLogs(texts ...string) {
	f.t.Helper()
	for _, p := range f.started {
		for line := range strings.Lines(p.log.String()) {
			for _, text := range texts {
				if strings.Contains(line, text) && !strings.Contains(line, "the host is busy") {
					f.t.Errorf("%s has logged: %s", p.name, line)
				}
			}
		}
	}
}
