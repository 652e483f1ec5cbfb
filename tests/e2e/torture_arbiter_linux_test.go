package e2e

import (
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/testutil/kubetest"
)

const (
	leaseName    = "torture"
	arbiterGrace = 10 * time.Second // the shortest
	// arbiterTTL is the default TTL, and so the recovery pause. No customer asks for a longer one.
	arbiterTTL = 2 * time.Second
)

// lease is the arbiter. Each instance reaches its API server through a relay of its own.
type lease struct {
	api    *kubetest.Server
	relays map[*server]*relay
}

// store bypasses the relays.
func (l *lease) store() arbiter.Store {
	l.api.Setenv()
	return arbiter.Kubernetes(leaseName)
}

func (a *arena) connectArbiter() {
	a.lease = &lease{api: kubetest.Start(a.t, leaseName), relays: map[*server]*relay{}}
	env := map[string]string{}
	for _, entry := range a.lease.api.Env() {
		name, value, _ := strings.Cut(entry, "=")
		env[name] = value
	}
	for _, s := range a.servers {
		r := newRelay(a.t, net.JoinHostPort(env["KUBERNETES_SERVICE_HOST"], env["KUBERNETES_SERVICE_PORT"]))
		_, port, _ := net.SplitHostPort(r.addr())
		a.lease.relays[s] = r
		s.env = slices.Concat(s.env, a.lease.api.Env(), []string{"KUBERNETES_SERVICE_PORT=" + port, "RAFTLOCK_ARBITER=kubernetes:" + leaseName})
		s.args = append(s.args, "--ephemeral", "--arbiter-grace", arbiterGrace.String(), "--default-ttl", arbiterTTL.String())
	}
}

func (a *arena) severArbiter() {
	for _, r := range a.lease.relays {
		r.sever()
	}
}

const allDisksLost = "all members lost with their disks"

func (l layout) arbiterFaults() []fault {
	most := l.instances - (l.voters-1)/2 // however they are chosen, the others have no quorum
	if l.instances == 2 {
		most = 1
	}
	return []fault{
		{name: "quorum lost with its disks", members: most, strike: func(a *arena) func() { return a.loseMembers(most) }},
		{name: allDisksLost, members: l.instances, strike: func(a *arena) func() { return a.loseMembers(l.instances) }},
		{name: "cluster hidden from one member and the arbiter", arbiter: true, members: l.instances, strike: (*arena).hideCluster},
		{name: "slow arbiter", arbiter: true, strike: (*arena).delayArbiter},
		{name: "arbiter unreachable for some", arbiter: true, strike: func(a *arena) func() { return mendAll(a.cutArbiter(a.someServers())) }},
		{name: "arbiter unreachable beyond the grace period", arbiter: true, members: l.instances, strike: (*arena).loseArbiter},
	}
}

// someServers are at least one, whatever else happens to them.
func (a *arena) someServers() (some []*server) {
	for _, i := range a.d.Perm(len(a.servers))[:1+a.d.IntN(len(a.servers))] {
		some = append(some, a.servers[i])
	}
	return some
}

// loseMembers kills members for good. Empty ones take their places, and nobody runs init or recover.
func (a *arena) loseMembers(n int) func() {
	victims := a.unclaimed(n)
	for _, s := range victims {
		s.signal(syscall.SIGSTOP) // so that all stop at once, as nearly as can be
	}
	for _, s := range victims {
		s.kill()
		if err := s.wipe(); err != nil {
			a.t.Fatal(err)
		}
	}
	return func() {
		for _, s := range victims {
			a.start(s)
		}
	}
}

// hideCluster leaves one member alone with the arbiter, until it has had the time to take over.
// The programs reach both sides.
func (a *arena) hideCluster() func() {
	all := a.unclaimed(len(a.servers))
	out, in := a.ways(all[0])
	cut := append(out, in...)
	for _, r := range cut {
		r.forth.set(true, 0)
		r.back.set(true, 0)
	}
	return holdCut(append(cut, a.cutArbiter(all[1:])...), arbiterGrace+arbiterTTL+3*time.Second)
}

func (a *arena) loseArbiter() func() {
	return holdCut(a.cutArbiter(a.unclaimed(len(a.servers))), arbiterGrace+time.Second)
}

// holdCut mends relays, but not before d has passed.
func holdCut(relays []*relay, d time.Duration) func() {
	over := time.After(d)
	return func() {
		<-over
		mendAll(relays)()
	}
}

// cutArbiter refuses the calls of each member, holds them up, or holds up only their answers.
func (a *arena) cutArbiter(members []*server) (cut []*relay) {
	for _, s := range members {
		r := a.lease.relays[s]
		switch a.d.IntN(3) {
		case 0:
			r.sever()
		case 1:
			r.forth.set(true, 0)
		default:
			r.back.set(true, 0)
		}
		cut = append(cut, r)
	}
	return cut
}

func (a *arena) delayArbiter() func() {
	var slow []*relay
	late := 20*time.Millisecond + time.Duration(a.d.Int64N(int64(700*time.Millisecond)))
	for _, s := range a.someServers() {
		r := a.lease.relays[s]
		r.forth.set(false, late)
		r.back.set(false, late)
		slow = append(slow, r)
	}
	return mendAll(slow)
}
