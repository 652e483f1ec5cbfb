package stores_test

import (
	"fmt"
	"strings"
	"time"
)

// outsiderRows have an instance that uses the service's database, but is out of the others' reach.
var outsiderRows = []healingRow{
	{"a laptop without a route sees a redeployment", false, redeployBesideLaptop},
	{"a laptop behind NAT sees a rollout and a redeployment", false, rollBesideLaptop},
	{"an instance behind a partition outlives the cluster", false, outliveCluster},
	{"the only instance is rolled out behind a closed port", false, rollBehindClosedPort},
	{"two containers have the same address", false, shareAddress},
}

func (f *fleet) awaitLog(p *pod, texts ...string) {
	f.t.Helper()
	for _, text := range texts {
		f.await(p.name+" logs "+text, func() bool { return strings.Contains(p.log.String(), text) })
	}
}

// startOutsider starts an instance that reaches only the database, and waits until it says so.
func (f *fleet) startOutsider(beside *pod) *pod {
	m := f.newMachine(newHost(f.t))
	routeApart(f.t, "add", []*pod{{ip: m.ip}})
	outsider := m.start()
	outsider.tell("probe")
	f.awaitLog(outsider, "cannot reach the cluster", beside.host.name, "AdvertisePeer")
	return outsider
}

// redeploy stops an instance, and starts another one half a minute later.
func (f *fleet) redeploy(old *pod) {
	stopped := time.Now()
	f.stop(old)
	f.report("the old instance exits", time.Since(stopped), 8*time.Second)
	<-time.After(30 * time.Second)
	begun := time.Now()
	f.serves(f.start(1)[0], "a redeployment", begun, 10*time.Second)
}

func redeployBesideLaptop(f *fleet) {
	staging := f.firstStart(1)[0]
	laptop := f.startOutsider(staging)
	<-time.After(time.Minute) // it lets others go first for as long as it has been shut out
	f.redeploy(staging)
	if got := f.events.find(time.Time{}, laptop.name, "granted", ""); len(got) > 0 {
		f.t.Errorf("the laptop has taken over: %v", got)
	}
}

func rollBesideLaptop(f *fleet) {
	staging, m := f.firstStart(1)[0], f.newMachine(newHost(f.t))
	must(f.t, shell(fmt.Sprintf("ip rule add priority 2 to %s ipproto tcp dport %s blackhole", m.ip, f.advertisedPort)))
	laptop := m.start()
	f.serves(laptop, "a laptop behind NAT starts", time.Now(), 10*time.Second)
	<-time.After(20 * time.Second)
	if strings.Contains(staging.log.String(), "action=add") {
		f.t.Error("the laptop was offered a seat")
	}
	begun := time.Now()
	next := f.start(1)[0]
	f.await("the replacement votes", func() bool { return f.status(next).subject == "voter" && f.status(staging).number == 1 })
	f.report("a rollout: the replacement votes", time.Since(begun), 10*time.Second)
	f.stop(staging)
	f.redeploy(next)
	if strings.Contains(laptop.log.String(), "msg=takeover") {
		f.t.Error("the laptop has taken over")
	}
}

// The new instance passes the service's own probe after 20 s, and the old one then stops.
func rollBehindClosedPort(f *fleet) {
	old := f.firstStart(1)[0]
	ready := time.After(20 * time.Second)
	next := f.startOutsider(old)
	<-ready
	stopped := time.Now()
	f.stop(old)
	f.report("the new instance is served", f.awaitEvent(stopped, next.name, "granted", "").at.Sub(stopped), 25*time.Second)
	if <-time.After(10 * time.Second); strings.Contains(next.log.String(), "advertises the same address") {
		f.t.Error("the new instance warns about itself")
	}
}

func outliveCluster(f *fleet) {
	only := f.firstStart(1)[0]
	outsider := f.startOutsider(only)
	killed := time.Now()
	f.kill(only)
	<-time.After(2 * f.grace)
	f.report("the outsider is served", f.awaitEvent(killed, outsider.name, "granted", "").at.Sub(killed), 3*f.grace+f.ttl+10*time.Second)
}

// As with Docker's default bridge on two machines.
func shareAddress(f *fleet) {
	var pods []*pod
	for range 2 {
		m := f.newMachine(newHost(f.t))
		must(f.t, shell(strings.Join(m.enter(), " ")+" ip address add 172.17.0.2/32 dev lo"))
		m.env = append(m.env, "RAFTLOCK_ADVERTISE_PEER=172.17.0.2:7101")
		pods = append(pods, m.start())
		f.ask("probe", "probed", pods[0])
	}
	begun := time.Now()
	f.awaitLog(pods[1], "advertises the same address", pods[0].host.name, "AdvertisePeer")
	f.report("the second names the cause", time.Since(begun), 20*time.Second)
}
