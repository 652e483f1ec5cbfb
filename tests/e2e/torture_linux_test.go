package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/history"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// recovery is how long a cluster may take until it serves again when its faults
// are over. It is a bound, not an aim: the machine may be busy.
const recovery = 30 * time.Second

// Members that `raftlock serve` runs and programs that use them, each a process
// of its own, while every fault that a process, a disk and a network have happens
// to them. What all programs saw goes through `raftlock check`, the cluster serves
// again after each round of faults, and in the end the members' tables are equal.
func TestTorture(t *testing.T) {
	if *tortureFlag == 0 {
		t.Skip("runs with -e2e.torture: make torture")
	}
	bin, traced := buildTortureCommand(t), findTracer(t)
	missing := map[string]bool{}                                              // the kinds of fault that must still happen
	layouts := []layout{{instances: 4, voters: 3}, {instances: 5, voters: 5}} // the first has a spare
	switch {
	case *arbiterFlag:
		layouts = []layout{
			{instances: 2, voters: 2, arbiter: true, withoutJoin: true},
			{instances: 4, voters: 3, arbiter: true},
			{instances: 5, voters: 5, arbiter: true, withoutJoin: true},
		}
	case *fixedFlag:
		layouts = []layout{{instances: 3, voters: 3, fixed: true}, {instances: 5, voters: 5, fixed: true}}
	}
	long := *tortureFlag / time.Duration(len(layouts)+1) // the last share is TestKillAll's
	for _, f := range layouts[len(layouts)-1].faults() {
		if *tortureFlag >= time.Minute && (traced != "" || !f.traces) {
			missing[f.name] = true
		}
	}
	for _, l := range layouts {
		t.Run(fmt.Sprint(l.voters), func(t *testing.T) {
			a := newArena(t, bin, traced, l)
			a.deal(func(f fault) bool { return missing[f.name] })
			// The last cluster goes on until every kind has happened, however slow the machine is.
			for end := time.Now().Add(long); !t.Failed() && (time.Now().Before(end) || l.voters == 5 && len(missing) > 0); a.rounds++ {
				a.round()
				maps.DeleteFunc(missing, func(kind string, _ bool) bool { return a.struck[kind] > 0 })
			}
			a.finish()
		})
	}
}

// layout is the shape of a cluster.
type layout struct {
	instances, voters int
	fixed             bool // fixed members without TLS, instead of Join with a secret
	arbiter           bool // ephemeral directories and an arbiter
	withoutJoin       bool // the instances find each other through the arbiter, as with embed.Run
}

// wantedVoters is the setting, which a pair cannot fill.
func (l layout) wantedVoters() int { return max(3, l.voters) }

// arena is a cluster of processes, the programs that use it, and who torments
// them. Its methods must be called from the test's own goroutine.
type arena struct {
	layout
	secret string // empty for fixed members
	t      *testing.T
	d      *rand.Rand
	bin    string
	tracer string // strace, if it works here
	base   bootTime
	dir    string

	servers   []*server
	listen    map[string]string            // by member: where it listens for others
	peers     map[string]map[string]*relay // from, to
	clients   map[string]*relay            // to
	customers []*guest
	born      int // customers so far
	probe     *journal
	lease     *lease // nil without an arbiter

	struck  map[string]int
	rounds  int
	deck    []fault         // what is still to be drawn
	claimed map[string]bool // members and faults of this round
}

func newArena(t *testing.T, bin, tracer string, l layout) *arena {
	a := &arena{
		layout: l, t: t, d: dice(t), bin: bin, tracer: tracer, base: bootNow(), dir: t.TempDir(),
		listen: map[string]string{}, peers: map[string]map[string]*relay{}, clients: map[string]*relay{}, struck: map[string]int{},
	}
	if a.fixed {
		a.connectFixed()
	} else {
		a.connectJoin()
	}
	if a.arbiter {
		a.connectArbiter()
	}
	t.Cleanup(a.keep) // when those who write have ended: they are killed by what comes below
	t.Cleanup(func() {
		for _, s := range a.servers {
			s.kill()
		}
	})
	for _, s := range a.servers {
		if err := s.start(); err != nil {
			t.Fatal(err)
		}
	}
	if !a.fixed {
		a.bootstrap()
	}
	a.awaitAll()
	for range 3 {
		a.addCustomer(a.d.IntN(4))
	}
	locks, err := dialWithSecret(a.secret, client.Config{Endpoints: a.endpoints(), RequestTimeout: 3 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	if a.probe, err = newJournal(locks, "probe", filepath.Join(a.dir, "probe.journal"), a.base); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = locks.Close() })
	return a
}

// connectFixed chooses ports, and puts a relay on every way.
func (a *arena) connectFixed() {
	serving := map[string]string{}
	var names []string
	for i := range a.instances {
		names = append(names, fmt.Sprintf("n%d", i+1))
	}
	for _, name := range names {
		a.listen[name], serving[name] = testport.Reserve(a.t), testport.Reserve(a.t)
	}
	for _, name := range names {
		a.clients[name], a.peers[name] = newRelay(a.t, serving[name]), map[string]*relay{}
		var cluster []string
		for _, other := range names {
			addr := a.listen[other]
			if other != name {
				a.peers[name][other] = newRelay(a.t, addr)
				addr = a.peers[name][other].addr()
			}
			cluster = append(cluster, other+"="+addr)
		}
		s := &server{tb: a.t, name: name, bin: a.bin, dir: filepath.Join(a.dir, name)}
		s.args = []string{
			"serve", "--name", name, "--data-dir", s.dir, "--initial-cluster", strings.Join(cluster, ","),
			"--listen-peer", a.listen[name], "--listen-client", serving[name], "--advertise-client", a.clients[name].addr(),
			"--tick-interval", "20ms", "--allow-member-changes",
		}
		a.servers = append(a.servers, s)
	}
}

// endpoints are where programs reach the members.
func (a *arena) endpoints() (list []string) {
	for _, s := range a.servers {
		list = append(list, a.clients[s.name].addr())
	}
	return list
}

func (a *arena) awaitAll() {
	a.t.Helper()
	until := time.Now().Add(recovery)
	for _, s := range a.servers {
		if !s.awaitReady(until) {
			a.t.Fatalf("%s does not serve within %v", s.name, recovery)
		}
	}
}

// finish ends all processes, and judges what they saw and left behind.
func (a *arena) finish() {
	a.awaitAll()
	a.settle()
	var ending sync.WaitGroup
	for _, g := range a.customers {
		ending.Go(g.end)
	}
	ending.Wait()
	if err := a.probe.finish(); err != nil {
		a.t.Error(err)
	}
	a.awaitEqual()
	a.closeServers()
	a.compare()
	a.judge()
}

// closeServers ends fixed members in turn. Instances with Join end together, and cut off from each
// other: a voter that hands over its vote erases the table that compare needs.
func (a *arena) closeServers() {
	if !a.fixed {
		a.severPeers()
	}
	if a.arbiter { // or one of a pair would go on alone
		a.severArbiter()
	}
	var closing sync.WaitGroup
	for _, s := range a.servers {
		closing.Go(func() {
			if err := s.close(); err != nil {
				a.t.Errorf("%s ends at SIGTERM with %v", s.name, err)
			}
			if alarms := s.log.alarms(); alarms != "" {
				a.t.Errorf("log of %s:\n%s", s.name, alarms)
			}
		})
		if a.fixed {
			closing.Wait()
		}
	}
	closing.Wait()
}

// round has one fault happen, or some at once, ends them, and waits until the
// cluster has granted a lock again.
func (a *arena) round() {
	a.claimed = map[string]bool{}
	most := len(a.servers) // how many members may suffer
	var undo, last []func()
	for n := 1 + a.d.IntN(3); len(undo)+len(last) < n; {
		f := a.draw(most)
		if f.disk {
			most = (a.voters - 1) / 2
		}
		if end := f.strike(a); f.last {
			last = append(last, end)
		} else {
			undo = append(undo, end)
		}
		a.struck[f.name]++
		pass(400*time.Millisecond, a.d)
	}
	pass(1500*time.Millisecond, a.d)
	if !a.fixed {
		pass(time.Second, a.d) // it has the default election timeout, which is longer
	}
	a.d.Shuffle(len(undo), func(i, j int) { undo[i], undo[j] = undo[j], undo[i] })
	for _, end := range append(undo, last...) {
		end()
	}
	a.settle()
}

// draw takes a kind of fault that goes together with those that happen already.
// All kinds come before one comes again.
func (a *arena) draw(most int) fault {
	for {
		for i, f := range a.deck {
			if a.fits(f, most) {
				a.deck, a.claimed[f.name] = slices.Delete(a.deck, i, i+1), true
				return f
			}
		}
		a.deal(func(f fault) bool { return !f.traces || a.tracer != "" })
	}
}

// deal adds the wanted kinds of fault to the deck, in a random order.
func (a *arena) deal(wanted func(fault) bool) {
	fresh := slices.DeleteFunc(a.faults(), func(f fault) bool { return !wanted(f) })
	a.d.Shuffle(len(fresh), func(i, j int) { fresh[i], fresh[j] = fresh[j], fresh[i] })
	a.deck = append(a.deck, fresh...)
}

// fits reports whether a fault may happen now. Looks need no disk: when the disks
// of a majority are slow, looks are answered and nothing else, and what is late
// then would count as late while the cluster serves. So a sick disk is alone, or
// among a minority that suffers.
func (a *arena) fits(f fault, most int) bool {
	suffer := 0
	for _, s := range a.servers {
		if a.claimed[s.name] {
			suffer++
		}
	}
	switch {
	case f.arbiter && slices.ContainsFunc(a.faults(), func(other fault) bool { return other.arbiter && a.claimed[other.name] }):
		return false
	case f.members == 0:
		return true
	case f.last && a.claimed[f.name]: // two lost disks of three are too many
		return false
	case f.disk:
		most = min(most, (a.voters-1)/2)
	}
	return suffer+f.members <= most
}

// victim is a member to which nothing else happens in this round.
func (a *arena) victim() *server {
	for {
		if s := a.servers[a.d.IntN(len(a.servers))]; !a.claimed[s.name] {
			a.claimed[s.name] = true
			return s
		}
	}
}

// settle waits until a lock is granted and given back.
func (a *arena) settle() {
	a.t.Helper()
	lock, n := fmt.Sprint("probe-", a.rounds), 0
	a.eventually("a lock is granted after the faults", func() error {
		n++
		ctx, cancel := context.WithTimeout(context.Background(), recovery)
		defer cancel()
		req := &client.AcquireRequest{LockID: lock, ClientID: "probe", RequestID: fmt.Sprint(n), Wait: true, TTL: time.Second}
		res, err := a.probe.Acquire(ctx, req)
		if err == nil {
			_, err = a.probe.Release(ctx, &client.ReleaseRequest{LockID: lock, ClientID: "probe", Version: res.Lock.Version})
		}
		return err
	})
}

// eventually makes an attempt again and again, until it succeeds. It draws
// nothing: how often it tries is chance.
func (a *arena) eventually(what string, attempt func() error) {
	a.t.Helper()
	pause := 25 * time.Millisecond
	for until := time.Now().Add(recovery); ; <-time.After(pause) {
		pause = min(2*pause, 500*time.Millisecond) // an attempt may cost a process, and a handshake with each instance
		err := attempt()
		if err == nil {
			return
		}
		if time.Now().After(until) {
			a.t.Fatalf("round %d %q: not within %v: %s: %v\n%s", a.rounds, slices.Sorted(maps.Keys(a.claimed)), recovery, what, err, a.status())
		}
	}
}

// raftlock runs the command.
func (a *arena) raftlock(args ...string) (stdout []byte, err error) {
	cmd := exec.Command(a.bin, args...)
	cmd.Env = append(os.Environ(), "RAFTLOCK_ENDPOINTS="+strings.Join(a.endpoints(), ","), "RAFTLOCK_SECRET="+a.secret)
	var errOut bytes.Buffer
	cmd.Stderr, cmd.SysProcAttr = &errOut, dieWithParent()
	stdout, err = cmd.Output()
	if err != nil {
		err = fmt.Errorf("raftlock %s: %w: %s", args[0], err, errOut.Bytes())
	}
	return stdout, err
}

func (a *arena) status() string {
	out, err := a.raftlock("status", "--timeout", "2s")
	return fmt.Sprintf("%s%v", out, err)
}

// memberView is a row of `raftlock status --json`.
type memberView struct {
	Role string `json:"role"`
	progress
}

type progress struct {
	Serving bool   `json:"serving"`
	Applied uint64 `json:"applied_index"`
	Locks   int    `json:"locks"`
	Waiters int    `json:"waiters"`
	Leader  string `json:"leader"`
}

func (v memberView) isSpare() bool { return v.Role == "Client" }

// awaitVoters waits until all instances serve, and the cluster has all its voters. It asks each
// instance: `status --cluster` gives them only a second, which is too little on a busy machine.
func (a *arena) awaitVoters() {
	a.t.Helper()
	a.eventually("all voters serve", func() error {
		var views []memberView
		out, err := a.raftlock("status", "--json", "--timeout", "10s")
		if err == nil {
			err = json.Unmarshal(out, &views)
		}
		serving := map[string]int{}
		for _, v := range views {
			if v.Serving {
				serving[v.Role]++
			}
		}
		if err == nil && (serving["Leader"] != 1 || serving["Follower"] != a.voters-1 || serving["Client"] != a.instances-a.voters) {
			err = fmt.Errorf("these serve: %v", serving)
		}
		return err
	})
}

// awaitEqual waits until all members serve and have come equally far.
func (a *arena) awaitEqual() {
	a.t.Helper()
	a.eventually("all members serve and have come equally far", func() error {
		var views []memberView
		out, err := a.raftlock("status", "--json", "--timeout", "5s")
		if err == nil {
			err = json.Unmarshal(out, &views)
		}
		views = slices.DeleteFunc(views, memberView.isSpare)
		differs := func(v memberView) bool { return v.progress != views[0].progress }
		if err == nil && (len(views) != a.voters || slices.ContainsFunc(views, differs) || !views[0].Serving) {
			err = errors.New("they have not")
		}
		return err
	})
}

// compare opens what the members have left on their disks, and compares what they
// make of it.
func (a *arena) compare() {
	a.t.Helper()
	if a.t.Failed() {
		return
	}
	var members []*embed.Member
	defer func() {
		var all sync.WaitGroup
		for _, m := range members {
			all.Go(func() {
				if err := m.Close(); err != nil {
					a.t.Error(err)
				}
			})
		}
		all.Wait()
	}()
	for _, s := range a.servers {
		m, err := embed.Open(a.embedConfig(s))
		if err != nil {
			a.t.Fatal(err)
		}
		members = append(members, m)
	}
	a.eventually("all members have applied the same entry", func() error {
		indices, hashes := map[uint64]bool{}, map[uint64]bool{}
		var nodes []*raftlock.Node
		for _, m := range members {
			if node := m.Node(); node != nil {
				nodes = append(nodes, node)
			}
		}
		if len(nodes) != a.voters {
			return fmt.Errorf("%d instances are members", len(nodes))
		}
		for _, node := range nodes {
			ctx, cancel := context.WithTimeout(context.Background(), recovery)
			index, hash, err := node.StateHash(ctx)
			cancel()
			if err != nil {
				return err
			}
			indices[index], hashes[hash] = true, true
		}
		if len(indices) > 1 {
			return fmt.Errorf("they have applied %d", slices.Collect(maps.Keys(indices)))
		}
		if len(hashes) > 1 {
			a.t.Errorf("the members' tables differ after the same entry: %x", slices.Collect(maps.Keys(hashes)))
		}
		return nil
	})
}

// embedConfig opens the directory of a server in this process.
func (a *arena) embedConfig(s *server) embed.Config {
	if a.fixed {
		return embed.Config{Name: s.name, DataDir: s.dir, InitialCluster: a.listen}
	}
	cfg := embed.Config{
		Name: s.name, DataDir: s.dir, Join: a.joinList(), Secret: a.secret, Voters: a.wantedVoters(),
		ListenPeer: a.listen[s.name], AdvertisePeer: a.clients[s.name].addr(), LeaveTimeout: time.Millisecond,
	}
	if a.arbiter {
		cfg.Ephemeral, cfg.Arbiter = true, a.lease.store()
	}
	return cfg
}

// judge has the real command check what all programs saw.
func (a *arena) judge() {
	a.t.Helper()
	name := filepath.Join(a.dir, "history.jsonl")
	h, err := a.join(name)
	if err != nil {
		a.t.Fatal(err)
	}
	a.report(h)
	if a.arbiter {
		a.judgeWithTakeovers(h)
		return
	}
	begun := time.Now()
	out, err := a.raftlock("check", name)
	if err != nil {
		a.t.Errorf("%v\n%s", err, out)
	}
	a.t.Logf("after %v: %s", time.Since(begun).Round(time.Millisecond), out)
}

// join writes what all programs have noted to one file.
func (a *arena) join(name string) (*history.History, error) {
	h := &history.History{}
	files, err := filepath.Glob(filepath.Join(a.dir, "*.journal"))
	for _, file := range files {
		err = errors.Join(err, readJournal(file, h))
	}
	slices.SortStableFunc(h.Ops, func(x, y history.Op) int { return cmp.Compare(x.From, y.From) })
	f, createErr := os.Create(name)
	if createErr != nil {
		return h, errors.Join(err, createErr)
	}
	_, writeErr := h.WriteTo(f)
	return h, errors.Join(err, writeErr, f.Close())
}

// keep writes the history where a test that failed is told, at whatever it failed.
func (a *arena) keep() {
	if !a.t.Failed() {
		return
	}
	name := filepath.Join(a.t.ArtifactDir(), "history.jsonl")
	_, err := a.join(name)
	a.t.Logf("its history: %s (%v)", name, err)
	for _, s := range a.servers {
		a.t.Logf("the log of %s ends with:\n%s", s.name, &s.last)
	}
}

// report counts, and holds that something has happened.
func (a *arena) report(h *history.History) {
	outcomes, grants, shared := map[history.Outcome]int{}, 0, 0
	for i := range h.Ops {
		o := &h.Ops[i]
		if o.Call != history.Look {
			outcomes[o.Outcome]++
		}
		if o.Call == history.Acquire && o.Outcome == history.OK {
			grants++
		}
		if o.Call == history.Acquire && o.Floor != 0 {
			shared++
		}
	}
	sick := 0
	for _, s := range a.servers {
		sick += s.sick
	}
	var struck []string
	for _, kind := range slices.Sorted(maps.Keys(a.struck)) {
		struck = append(struck, fmt.Sprintf("%d × %s", a.struck[kind], kind))
	}
	without := ""
	if a.tracer == "" {
		without = "; without strace, so that no disk was slow, hung or gave errors"
	}
	a.t.Logf("%d instances, %d customers in %d processes, %d rounds: %s; %d members ended by their disks%s", len(a.servers),
		len(a.customers), a.born, a.rounds, strings.Join(struck, ", "), sick, without)
	a.t.Logf("%d operations, of which %d are looks and %d grants (%d beside other holders): %v", len(h.Ops), len(h.Ops)-sum(outcomes), grants, shared, outcomes)
	if shared == 0 && grants >= 500 {
		a.t.Errorf("none of %d grants was shared with another", grants)
	}
	if grants < 10*a.rounds {
		a.t.Errorf("%d grants in %d rounds: that was no torture", grants, a.rounds)
	}
}

func sum(counts map[history.Outcome]int) (total int) {
	for _, n := range counts {
		total += n
	}
	return total
}

// guest is the process of a customer.
type guest struct {
	t     *testing.T
	cmd   *exec.Cmd
	stdin io.WriteCloser
	log   scanned
	gone  chan struct{} // closed when it has ended
	err   error         // how, then
}

// addCustomer starts a customer that repeats failed calls that often by itself.
func (a *arena) addCustomer(retries int) {
	a.t.Helper()
	self, err := os.Executable()
	if err != nil {
		a.t.Fatal(err)
	}
	a.born++
	name := fmt.Sprint("c", a.born)
	cfg, err := json.Marshal(customerConfig{
		Name: name, Endpoints: a.endpoints(), Secret: a.secret, Journal: filepath.Join(a.dir, name+".journal"), Base: a.base, Seed: a.d.Uint64(), Retries: retries,
	})
	if err != nil {
		a.t.Fatal(err)
	}
	g := &guest{t: a.t, cmd: exec.Command(self), gone: make(chan struct{})}
	g.cmd.Env = append(os.Environ(), customerEnv+"="+string(cfg))
	g.cmd.Stderr, g.cmd.SysProcAttr = &g.log, dieWithParent()
	if g.stdin, err = g.cmd.StdinPipe(); err == nil {
		err = g.cmd.Start()
	}
	if err != nil {
		a.t.Fatal(err)
	}
	go func() {
		g.err = g.cmd.Wait()
		close(g.gone)
	}()
	a.t.Cleanup(g.kill)
	a.customers = append(a.customers, g)
}

func (g *guest) kill() {
	_ = g.cmd.Process.Kill() // it may have ended
	<-g.gone
}

func (g *guest) signal(sig syscall.Signal) { _ = g.cmd.Process.Signal(sig) } // it may have ended

// end lets a customer end its turns.
func (g *guest) end() {
	_ = g.stdin.Close()
	if !await(g.gone, patience) {
		g.t.Error("a customer does not end")
		g.kill()
	} else if alarms := g.log.alarms(); g.err != nil || alarms != "" {
		g.t.Errorf("a customer ended with %v\n%s", g.err, alarms)
	}
}
