package stores_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// restartRows start an instance again in its place, with what that place has kept.
var restartRows = []healingRow{
	{"the only container restarts in its pod", false, func(f *fleet) { restartContainer(f, true, "home", "tmp") }},
	{"the only container restarts with a volume at tmp", false, func(f *fleet) { restartContainer(f, true, "home") }},
	{"the only container restarts in Docker", false, func(f *fleet) { restartContainer(f, false, "shm") }},
	{"three containers restart with volumes at tmp", false, func(f *fleet) { restartThreeContainers(f, true, "home") }},
	{"three containers restart in their pods", false, func(f *fleet) { restartThreeContainers(f, false, "home", "tmp") }},
	{"the only instance restarts while the database is down", false, func(f *fleet) { restartWithoutDatabase(f, false) }},
	{"the only pod's container restarts while the database is down", false, func(f *fleet) { restartWithoutDatabase(f, true) }},
	{"the power of the only machine is cut", false, func(f *fleet) { cutPower(f, 1, 1, f.healTime()) }},
	{"the power of one of three is cut", false, func(f *fleet) { cutPower(f, 1, 3, 5*time.Second) }},
	{"the power of two of three is cut", false, func(f *fleet) { cutPower(f, 2, 3, f.healTime()) }},
	{"the power of all three is cut", false, func(f *fleet) { cutPower(f, 3, 3, f.healTime()) }},
}

// machine is a host with a home, a temporary directory, shared memory and a boot ID of its own.
type machine struct {
	*host
	f      *fleet
	dir    string // on the disk; it has "home", "tmp", "shm" and "boot"
	volume string // if not "", it is mounted at "tmp"
	link   *pod   // has the flow of its connections to the database
	env    []string
}

func (f *fleet) newMachine(h *host) *machine {
	dir, err := os.MkdirTemp(f.disks, "")
	must(f.t, err)
	m := &machine{host: h, f: f, dir: dir, link: &pod{host: h}}
	m.env = append(f.connectToDatabase(m.link), "XDG_CACHE_HOME="+filepath.Join(m.dir, "home"), "TMPDIR="+filepath.Join(m.dir, "tmp"))
	f.t.Cleanup(m.link.cleanUp[0])
	m.lose("home", "tmp")
	m.reboot()
	return m
}

func (f *fleet) newPod(hasVolume bool) *machine {
	m := f.newMachine(newHost(f.t))
	m.env = append(m.env, "KUBERNETES_SERVICE_HOST=kubernetes.invalid")
	if hasVolume {
		m.volume = filepath.Join(f.dir, m.name)
		must(f.t, os.Mkdir(m.volume, 0o700))
	}
	return m
}

func (f *fleet) newPlace(inPod, hasVolume bool) *machine {
	if inPod {
		return f.newPod(hasVolume)
	}
	return f.newMachine(newHost(f.t))
}

func (m *machine) lose(dirs ...string) {
	for _, dir := range dirs {
		must(m.f.t, os.RemoveAll(filepath.Join(m.dir, dir)))
		must(m.f.t, os.Mkdir(filepath.Join(m.dir, dir), 0o700))
	}
}

// reboot keeps all of the disk, so only the boot ID tells that writes may be lost.
func (m *machine) reboot() {
	m.lose("shm")
	must(m.f.t, os.WriteFile(filepath.Join(m.dir, "boot"), []byte(rand.Text()+"\n"), 0o600))
}

func (m *machine) start() *pod {
	f, program := m.f, m.f.program
	defer func() { f.program = program }()
	mounts := "mount --bind shm /dev/shm; mount --bind boot /proc/sys/kernel/random/boot_id"
	if m.volume != "" {
		mounts = "mount --bind " + m.volume + " tmp; " + mounts
	}
	f.program = filepath.Join(m.dir, "start")
	script := fmt.Sprintf("#!/bin/sh\nexec unshare --mount sh -ec '(cd \"$0\"; %s); exec \"$1\"' %q %q\n", mounts, m.dir, program)
	syscall.ForkLock.RLock() // a child that inherits the open script would make it busy
	err := os.WriteFile(f.program, []byte(script), 0o700)
	syscall.ForkLock.RUnlock()
	must(f.t, err)
	p := &pod{name: fmt.Sprint("web-", len(f.started)), ip: m.ip, host: m.host}
	f.launch(p, slices.Concat(m.env, f.settings(p))...)
	f.publish(append(slices.Clone(f.running), p))
	p.tell("status")
	return p
}

// startOnEach starts a new cluster, and returns when each instance holds a lock.
func (f *fleet) startOnEach(machines ...*machine) (pods []*pod) {
	for _, m := range machines {
		pods = append(pods, m.start())
	}
	if f.settle(); len(pods) > 1 {
		f.awaitTolerance()
	}
	f.work(pods...)
	f.awaitWork(pods...)
	return pods
}

// checkSameGeneration fails if an instance has taken over, which frees all locks.
func (f *fleet) checkSameGeneration(before storedRecord) {
	f.t.Helper()
	if f.stored().Record.Generation != before.Record.Generation {
		f.t.Error("an instance has taken over")
	}
}

func restartContainer(f *fleet, inPod bool, lost ...string) {
	m := f.newPlace(inPod, !slices.Contains(lost, "tmp"))
	p := f.startOnEach(m)[0]
	before := f.stored()
	for range 3 {
		killed := time.Now()
		f.kill(p)
		m.lose(lost...)
		p = m.start()
		f.serves(p, "the only container is killed", killed, 5*time.Second)
	}
	f.work(p)
	f.awaitWork(p) // after the TTL of its predecessor's locks
	f.checkSameGeneration(before)
}

func restartThreeContainers(f *fleet, haveVolumes bool, lost ...string) {
	machines := []*machine{f.newPod(haveVolumes), f.newPod(haveVolumes), f.newPod(haveVolumes)}
	pods := f.startOnEach(machines...)
	before, killed := f.stored(), time.Now()
	f.kill(pods...)
	for i, m := range machines {
		m.lose(lost...)
		pods[i] = m.start()
	}
	f.serves(pods[0], "three containers are killed", killed, 10*time.Second)
	f.checkSameGeneration(before)
}

// A container loses its files.
func restartWithoutDatabase(f *fleet, inPod bool) {
	m := f.newPlace(inPod, false)
	p := f.startOnEach(m)[0]
	f.ask("once", "returned", p)
	setDatabase(reset, m.link)
	f.signal(syscall.SIGTERM, p)
	f.awaitExit(p)
	if inPod {
		m.lose("home", "tmp")
	}
	p = m.start()
	<-time.After(10 * time.Second)
	setDatabase(passing, m.link)
	f.serves(p, "the database returns", time.Now(), 5*time.Second)
	if f.ask("once", "returned", p); len(f.events.all("ran", "once")) != 1 {
		f.t.Error("finished work has run again")
	}
}

func cutPower(f *fleet, cut, of int, limit time.Duration) {
	var machines []*machine
	for range of {
		machines = append(machines, f.newMachine(newHost(f.t)))
	}
	pods := f.startOnEach(machines...)
	before, begun := f.stored(), time.Now()
	f.kill(pods[:cut]...)
	for i, m := range machines[:cut] {
		m.reboot()
		pods[i] = m.start()
	}
	f.work(pods[:cut]...)
	f.serves(pods[of-1], fmt.Sprint("a power cut of ", cut, " of ", of), begun, limit)
	f.settle()
	f.awaitWork(pods...)
	if keepsQuorum := 2*cut < of; keepsQuorum {
		f.checkSameGeneration(before)
	} else if f.stored().Record.Generation == before.Record.Generation {
		f.t.Error("a log that may have lost writes has voted")
	}
}
