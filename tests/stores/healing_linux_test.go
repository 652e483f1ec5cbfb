package stores_test

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/join/mandate"
)

var (
	fullTable  = flag.Bool("arbiter.table", false, "TestHealing runs all rows, and checks their times")
	rowsAtOnce = flag.Int("arbiter.parallel", 7, "how many deployments run at once")
)

type healingRow struct {
	name  string
	short bool // it also runs without -arbiter.table
	run   func(*fleet)
}

// TestHealing shows that a cluster of processes without disks needs no person, with its arbiter in
// PostgreSQL. Each row also checks that no lock ever has two holders, and that tokens rise.
// With -arbiter.hosts, the instances have no setting but their database.
func TestHealing(t *testing.T) {
	cfg := newFleetConfig(t)
	if *ownHosts {
		cfg.withoutJoin, cfg.grace = true, defaultGrace
	}
	if !*fullTable {
		cfg.grace, cfg.ttl, cfg.timed = 10*time.Second, 3*time.Second, false
	}
	rows := []healingRow{
		{"two are partitioned", false, partitionPair},
		{"the old cluster is hidden", true, hideOldCluster},
		{"the secret is rotated", false, rotateSecret},
		{"all are killed", true, func(f *fleet) { replaceVoters(f, 3) }},
		{"the only one is killed, with a grace and a TTL of 10 s", false, replaceOnlyVoterQuickly},
		{"two of three are killed", false, func(f *fleet) { replaceVoters(f, 2) }},
		{"finished work after a kill of all", false, func(f *fleet) { rememberWork(f, false) }},
		{"finished work after a scale to zero", false, func(f *fleet) { rememberWork(f, true) }},
		{"the database hangs", false, func(f *fleet) { loseDatabase(f, stalled, "") }},
		{"the database is down", false, func(f *fleet) { loseDatabase(f, reset, "") }},
		{"the leader of two is killed", true, func(f *fleet) { killOneOfTwo(f, 0) }},
		{"the follower of two is killed", false, func(f *fleet) { killOneOfTwo(f, 1) }},
		{"scaled to zero", true, scaleToZero},
		{"a failover loses the takeover of a pair", true, failOverPair},
		{"a failover hides renewals from one of three", false, failOverOneOfThree},
		{"staging starts on a dump", true, startOnDump},
		{"staging is refreshed", false, func(f *fleet) { refreshStaging(f, false) }},
		{"staging from a dump is refreshed", false, func(f *fleet) { refreshStaging(f, true) }},
		{"three are killed in mid-drain, beside ready ones", true, func(f *fleet) { killInDrain(f, true) }},
		{"three are killed in mid-drain, beside starting ones", false, func(f *fleet) { killInDrain(f, false) }},
	}
	if *ownHosts {
		rows = append(rows, oneCallRows...)
		rows = append(rows, restartRows...)
		rows = append(rows, leaderRows...)
		rows = append(rows, stopRows...)
		rows = slices.Concat(comebackRows, outsiderRows, rows) // the longest first
		rows = append(rows, quietRows...)
		rows = append(rows, addressRows...)
	} else {
		rows = append(rows,
			healingRow{"the database of a shared pool hangs", false, func(f *fleet) { loseDatabase(f, stalled, "exhaust forever") }},
			healingRow{"the database of a shared pool is down", false, func(f *fleet) { loseDatabase(f, reset, "exhaust") }},
		)
	}
	for _, n := range []int{1, 2, 3, 10} {
		rows = append(rows, healingRow{fmt.Sprint("first start of ", n), false, func(f *fleet) { f.firstStart(n) }})
	}
	runRows(t, cfg, slices.DeleteFunc(rows, func(r healingRow) bool { return !r.short && !*fullTable }))
}

// runRows runs several rows at once. They mostly wait, so the limit of -parallel would waste time.
// But the processes of all rows together would overload two cores.
func runRows(t *testing.T, cfg fleetConfig, rows []healingRow) {
	var all sync.WaitGroup
	slots := make(chan struct{}, *rowsAtOnce)
	for _, row := range rows {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			t.Run(row.name, func(t *testing.T) { row.run(newFleet(t, cfg)) })
		})
	}
	all.Wait()
}

// firstStart starts a new cluster, and returns its voters with the leader first.
func (f *fleet) firstStart(n int) []*pod {
	f.t.Helper()
	begun := time.Now()
	f.start(n)
	f.startRemote()
	f.serves(f.remote, fmt.Sprint("first start of ", n), begun, 20*time.Second)
	f.ask("probe", "probed", f.running...)
	if n == 1 {
		return f.settle()
	}
	return f.awaitTolerance()
}

// startAtWork is firstStart, after which the instances and the remote client hold locks.
func (f *fleet) startAtWork(n int) []*pod {
	f.t.Helper()
	voters := f.firstStart(n)
	f.work(voters...)
	f.awaitWork(voters...)
	f.work(f.remote)
	f.awaitWork(f.remote)
	return voters
}

// killAndReplace measures how long the cluster takes to serve again, and waits until all work.
func (f *fleet) killAndReplace(pods ...*pod) {
	f.t.Helper()
	event, killed := fmt.Sprintf("%d of %d killed", len(pods), len(f.running)), time.Now()
	f.kill(pods...)
	f.work(f.start(len(pods))...)
	f.serves(f.remote, event, killed, f.healTime())
	f.settle()
	f.awaitWork(f.running...)
}

func replaceVoters(f *fleet, n int) {
	voters := f.startAtWork(3)
	f.killAndReplace(voters[:n]...)
	f.awaitWork(f.remote)
	for _, survivor := range voters[n:] {
		if !strings.Contains(survivor.log.String(), "msg=takeover") {
			f.t.Errorf("%s had the only log, but another instance has taken over", survivor.name)
		}
	}
}

// replaceOnlyVoterQuickly has the last row of the guide for one replica.
func replaceOnlyVoterQuickly(f *fleet) {
	f.grace, f.ttl = 10*time.Second, 10*time.Second
	only := f.startAtWork(1)
	killed := time.Now()
	f.kill(only...)
	f.serves(f.start(1)[0], "the only one killed", killed, 30*time.Second)
}

func killOneOfTwo(f *fleet, victim int) {
	voters := f.startAtWork(2)
	killed := time.Now()
	f.kill(voters[victim])
	f.serves(f.remote, "one of two killed", killed, 15*time.Second)
	f.keep(voters[1-victim], f.remote)
	f.start(1)
	f.awaitTolerance()
}

func partitionPair(f *fleet) {
	voters := f.startAtWork(2)
	heal := f.cutOff(voters[0])
	cut := time.Now()
	for _, p := range voters {
		p.tell("probe")
	}
	first := f.awaitEvent(cut, "", "granted", "")
	f.report("partition: one side serves", first.at.Sub(cut), 15*time.Second)
	f.serves(f.remote, "partition", cut, 15*time.Second)
	if voters[0].name != first.who {
		slices.Reverse(voters)
	}
	winner, loser := voters[0], voters[1]

	f.awaitEvent(cut.Add(f.healTime()), winner.name, "holds", "own/"+winner.name) // the loser could have taken over by now
	f.ask("probe", "probed", winner, f.remote)
	if got := f.events.find(cut, loser.name, "granted", ""); len(got) > 0 {
		f.t.Errorf("both sides serve: %v", got)
	}
	heal()
	healed := time.Now()
	f.awaitEvent(cut, loser.name, "granted", "")
	f.awaitTolerance()
	f.t.Logf("the other side votes again %.1f s after the partition has ended", time.Since(healed).Seconds())
	f.keep(winner)
}

func scaleToZero(f *fleet) {
	f.firstStart(3)
	for _, n := range []int{2, 1} {
		f.stop(f.running...)
		begun := time.Now()
		f.start(n)
		f.serves(f.remote, fmt.Sprint("scaled to zero and back to ", n), begun, 15*time.Second)
		f.settle()
	}
}

// The old cluster keeps its quorum and its holders, but reaches neither the arbiter nor the new
// instances. The remote client reaches all.
func hideOldCluster(f *fleet) {
	old := f.startAtWork(3)
	heal := f.cutOff(old...)
	setDatabase(stalled, old...)
	cut := time.Now()
	fresh := f.start(3)
	f.work(fresh...)
	f.serves(fresh[0], "partition", cut, f.healTime())
	f.serves(f.remote, "partition", cut, f.healTime())
	f.awaitWork(append(fresh, f.remote)...)

	if held := f.events.find(cut, old[0].name, "holds", ""); f.timed && (len(held) == 0 || held[len(held)-1].at.Sub(cut) < f.grace*2/3) {
		f.t.Error("the old cluster has not lived on behind the partition")
	}
	heal()
	setDatabase(passing, old...)
	healed := time.Now()
	f.ask("probe", "probed", old...)
	f.settle()
	f.t.Logf("the old instances have rejoined %.1f s after the partition has ended", time.Since(healed).Seconds())
	f.awaitWork(old...)
}

// The job runs for every second since its last recorded run. So a forgotten record shows as a gap,
// and an outdated one as a repeat.
func rememberWork(f *fleet, graceful bool) {
	begun := time.Now()
	startJobs := func() {
		for _, p := range f.running {
			p.tell("job report", "job idle")
		}
		f.ask("once", "returned", f.running...)
	}
	f.firstStart(3)
	startJobs()
	f.awaitEvent(begun, "", "ran", "idle")
	f.ask("pause idle", "paused", f.remote)
	f.awaitEvent(time.Now().Add(time.Second), "", "ran", "report")

	event, limit := "scaled to zero and back", 15*time.Second
	if graceful {
		f.stop(f.running...)
	} else {
		f.ask("rest", "rests", f.running...)
		<-time.After(2 * mandate.RenewalInterval(f.grace)) // the promised time until the arbiter has the records
		event, limit = "all killed", f.healTime()
		f.kill(f.running...)
	}
	ended := time.Now()
	f.start(3)
	f.serves(f.remote, event, ended, limit)
	startJobs()
	f.awaitEvent(time.Now().Add(5*time.Second), "", "ran", "report")

	f.checkEachRunOnce("report")
	if once, idle := f.events.all("ran", "once"), f.events.find(ended, "", "ran", "idle"); len(once) != 1 || len(idle) > 0 {
		f.t.Errorf("Once has run as %v, and the paused job as %v", once, idle)
	}
	f.remote.tell("resume idle")
	f.awaitEvent(ended, "", "ran", "idle")
}

// The last instances know only the new secret, and must accept the record.
func rotateSecret(f *fleet) {
	f.secrets = f.secret
	f.firstStart(3)
	f.work(f.remote)
	f.awaitWork(f.remote)
	for step, secrets := range []string{f.secret + "," + f.nextSecret, f.nextSecret + "," + f.secret, f.nextSecret} {
		f.secrets = secrets
		if f.roll(); step == 0 {
			f.remote.tell("certificate " + f.nextSecret)
		}
	}
	f.keep(f.remote)
	f.killAndReplace(f.running...)
}

// The outage lasts two thirds of the grace period. With a command to exhaust it, the arbiter shares
// a pool whose connections the application never gives back. If the outage breaks the reserved
// connection, the application must not take that slot: see arbiter.SQL.
func loseDatabase(f *fleet, outage flow, exhaust string) {
	f.sharedPool = exhaust != ""
	voters := f.startAtWork(3)
	if f.sharedPool {
		f.ask(exhaust, "exhausted", voters...)
	}
	setDatabase(outage, voters...)
	begun := time.Now()
	<-time.After(f.grace / 3)
	killed := time.Now()
	f.kill(voters[0])
	f.serves(f.remote, "leader killed in the outage", killed, f.grace/3)
	<-time.After(time.Until(begun.Add(f.grace * 2 / 3)))
	setDatabase(passing, voters...)
	ended := time.Now()
	for time.Since(ended) < f.grace { // by then, each mandate from before the outage has ended
		asked := time.Now()
		if f.ask("probe", "probed", f.remote); time.Since(asked) > 3*time.Second {
			f.t.Errorf("%.1f s after the outage, a lock took %v", asked.Sub(ended).Seconds(), time.Since(asked))
		}
		<-time.After(500 * time.Millisecond)
	}
	f.keep(voters[1], voters[2], f.remote)
}
