package stores_test

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"
)

// addressRows have hosts on which the address of the default route, at the start, is not simply the right one.
var addressRows = []healingRow{
	{"VMs have a public and a private address", false, func(f *fleet) { useTwoNetworks(f, publicIsClosed) }},
	{"tasks have an overlay address and a local bridge", false, func(f *fleet) { useTwoNetworks(f, bridgeIsLocal) }},
	{"instances cannot use the address on the database's network", false, func(f *fleet) { useTwoNetworks(f, privateIsClosed) }},
	{"both addresses work", false, func(f *fleet) { useTwoNetworks(f, bothAreOpen) }},
	{"the cluster's last address was on a local bridge", false, leaveLocalBridge},
	{"AdvertisePeer wins over the route's address", false, advertiseByHand},
	{"a service starts before it has an address", false, startBeforeNetwork},
	{"the address of the only instance goes away", false, changeOnlyAddress},
}

// privateRouterIP is the router's address on a second network, which has the database.
const privateRouterIP = "10.73.0.1"

var setUpPrivateRouter = sync.OnceValue(func() error {
	return shell("ip address add "+privateRouterIP+"/32 dev lo", "ip route add blackhole 10.73.0.0/16")
})

type networkLayout int

const (
	bothAreOpen networkLayout = iota
	publicIsClosed
	privateIsClosed
	bridgeIsLocal // as in Swarm, where all tasks may have the same address on it
)

func (h *host) privateIP() string { return strings.Replace(h.ip, "10.72.", "10.73.", 1) }

func (h *host) run(commands ...string) error {
	return shell(strings.Join(h.enter(), " ") + " sh -ec '" + strings.Join(commands, "; ") + "'")
}

// newDualMachine reaches its database on the private network.
func (f *fleet) newDualMachine(layout networkLayout) *machine {
	must(f.t, setUpPrivateRouter())
	h := newHost(f.t)
	must(f.t, shell(fmt.Sprintf("ip link add name p%s up type veth peer name eth1 netns %d", h.name, h.keeper.Process.Pid)))
	must(f.t, h.run("ip link set eth1 up", "ip address add "+h.privateIP()+" peer "+privateRouterIP+" dev eth1", "ip route add 10.73.0.0/16 via "+privateRouterIP))
	must(f.t, shell("ip route add "+h.privateIP()+" dev p"+h.name))
	switch layout {
	case publicIsClosed:
		must(f.t, shell("ip rule add priority 2 to "+h.ip+" blackhole"))
	case privateIsClosed:
		must(f.t, shell("ip rule add priority 2 iif p"+h.name+" blackhole"))
	case bridgeIsLocal:
		must(f.t, h.run("ip address flush dev eth0", "ip address add 172.18.0.2/16 dev eth0", "ip route replace default via 172.18.0.1"))
	}
	m := f.newMachine(h)
	l := listenAt(f.t, privateRouterIP+":0")
	f.t.Cleanup(startProxy(l, "unix", f.socket, func(net.Conn) func() flow { return func() flow { return passing } }))
	m.env = append(m.env, fmt.Sprintf("DATABASE=postgres://postgres@%s/%s?sslmode=disable", l.Addr(), f.dbName))
	return m
}

// awaitWriter waits until the record is written from an address that begins with prefix.
func (f *fleet) awaitWriter(prefix string) {
	f.t.Helper()
	f.await("the record's writer is at "+prefix, func() bool {
		var writer string
		f.query("SELECT record::json->'record'->>'writer' FROM raftlock_arbiter WHERE name = '"+f.record+"'", &writer)
		return strings.HasPrefix(writer, prefix)
	})
}

// join starts an instance beside a running cluster.
func (f *fleet) join(m *machine, event string) *pod {
	f.t.Helper()
	begun := time.Now()
	p := m.start()
	f.serves(p, event, begun, 10*time.Second)
	return p
}

func useTwoNetworks(f *fleet, layout networkLayout) {
	network := "10.73."
	if layout == privateIsClosed {
		network = "10.72."
	}
	machines := []*machine{f.newDualMachine(layout), f.newDualMachine(layout), f.newDualMachine(layout)}
	pods := f.startOnEach(machines[0])
	pods = append(pods, f.join(machines[1], "the second starts"), f.join(machines[2], "the third starts"))
	f.awaitTolerance()
	f.awaitWriter(network)

	before, killed := f.stored(), time.Now()
	f.kill(pods...)
	for i, m := range machines {
		pods[i] = m.start()
	}
	f.serves(pods[0], "all restart after kill -9", killed, 10*time.Second)
	f.awaitTolerance()
	f.checkSameGeneration(before)

	f.signal(syscall.SIGTERM, pods...)
	f.awaitExit(pods...)
	begun := time.Now()
	for i := range pods {
		pods[i] = f.newDualMachine(layout).start()
	}
	for _, p := range pods {
		f.serves(p, "three new ones start at once", begun, 20*time.Second)
	}
	f.awaitTolerance()
	f.awaitWriter(network)
}

// An earlier release has advertised the bridge, and the first instance follows that.
func leaveLocalBridge(f *fleet) {
	earlier := f.newDualMachine(bridgeIsLocal)
	earlier.env = append(earlier.env, "RAFTLOCK_ADVERTISE_PEER=172.18.0.2:7101")
	p := earlier.start()
	f.settle()
	f.stop(p)
	f.newDualMachine(bridgeIsLocal).start()
	f.settle()
	f.join(f.newDualMachine(bridgeIsLocal), "the second starts")
	f.awaitTolerance()
	f.awaitWriter("10.73.")
}

func advertiseByHand(f *fleet) {
	m := f.newDualMachine(bothAreOpen)
	m.env = append(m.env, "RAFTLOCK_ADVERTISE_PEER="+m.ip+":7101")
	f.startOnEach(m)
	f.awaitWriter(m.ip)
	f.join(f.newDualMachine(bothAreOpen), "the second starts")
	f.awaitTolerance()
}

func startBeforeNetwork(f *fleet) {
	startOffline := func() *pod {
		m := f.newMachine(newHost(f.t))
		must(f.t, m.run("ip address flush dev eth0"))
		p := m.start()
		<-time.After(3 * time.Second)
		must(f.t, m.run("ip address add "+m.ip+" peer "+routerIP+" dev eth0", "ip route replace default via "+routerIP))
		return p
	}
	first := startOffline()
	f.serves(first, "the first has a network", time.Now(), 20*time.Second)
	f.awaitWriter(first.ip)
	f.serves(startOffline(), "the second has a network", time.Now(), 10*time.Second)
	f.awaitTolerance()
}

func changeOnlyAddress(f *fleet) {
	m := f.newMachine(newHost(f.t))
	first := f.startOnEach(m)[0]
	next, changed := m.privateIP(), time.Now()
	must(f.t, m.run("ip address flush dev eth0", "ip address add "+next+" peer "+routerIP+" dev eth0", "ip route replace default via "+routerIP))
	must(f.t, shell("ip route add "+next+" dev "+m.name))
	f.awaitWriter(next)
	f.report("the address has changed: the record has the new one", time.Since(changed), 20*time.Second)
	f.join(f.newMachine(newHost(f.t)), "the second starts")
	f.awaitTolerance()
	f.keep(first)
}
