package embed_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/metrics"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/prommetrics"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

// scrapes remembers which metrics were seen, and which have moved.
type scrapes struct {
	last   map[string]float64 // by source and series
	labels map[string]string  // by metric: its label names, sorted
	moved  map[string]bool    // by metric, and by metric:labelvalue
}

func (s *scrapes) scrape(t *testing.T, source string, collectors ...prometheus.Collector) {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(collectors...)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		name := family.GetName()
		for _, m := range family.GetMetric() {
			var labels, values []string
			for _, label := range m.GetLabel() {
				labels, values = append(labels, label.GetName()), append(values, label.GetValue())
			}
			s.labels[name] = strings.Join(labels, ",")
			series := fmt.Sprint(source, name, values)
			value := m.GetGauge().GetValue() + m.GetCounter().GetValue() + float64(m.GetHistogram().GetSampleCount())
			if last, seen := s.last[series]; seen && last != value {
				s.moved[name], s.moved[name+":"+strings.Join(values, ",")] = true, true
			}
			s.last[series] = value
		}
	}
}

var documentedMetric = regexp.MustCompile(`(?m)^\* .((?:raftlock|grpc)_[a-z_]+)(?:\{([a-z_,]+)\})?`)

func TestEveryDocumentedMetricMoves(t *testing.T) {
	testsize.FullOnly(t)
	s := &scrapes{last: map[string]float64{}, labels: map[string]string{}, moved: map[string]bool{}}
	synctest.Test(t, s.playFaults)
	synctest.Test(t, s.playJob)
	synctest.Test(t, s.playLongRun)
	synctest.Test(t, s.playGroup)
	synctest.Test(t, s.playElection)
	synctest.Test(t, s.playOverload)
	synctest.Test(t, s.playReadmission)
	synctest.Test(t, s.playDeadlock)
	s.playNetwork(t)
	s.playJoin(t)
	s.playArbiter(t)
	s.moved["raftlock_build_info"] = s.labels["raftlock_build_info"] != "" // the one constant
	// These need only exist here. The tests of prommetrics check their values.
	for _, name := range []string{"retries_total", "call_seconds", "call_seconds_max", "leader_redirects_total", "connections"} {
		_, s.moved["raftlock_client_"+name] = s.labels["raftlock_client_"+name]
	}

	docs, err := os.ReadFile("../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	undocumented := maps.Clone(s.labels)
	for _, m := range documentedMetric.FindAllStringSubmatch(string(docs), -1) {
		name, labels := m[1], strings.Join(slices.Sorted(strings.SplitSeq(m[2], ",")), ",")
		delete(undocumented, name)
		if !s.moved[name] || s.labels[name] != labels {
			t.Errorf("%s{%s}: moved: %v, labels: %q", name, labels, s.moved[name], s.labels[name])
		}
	}
	for name := range undocumented {
		t.Errorf("%s is not documented", name)
	}
	for _, series := range []string{
		"snapshots_total:taken,success", "snapshots_total:sent,success", "snapshots_total:received,success",
		"peer_refusals_total:disk_lost", "raft_members:voter", "tls_handshake_failures_total:client", "tls_handshake_failures_total:peer",
	} {
		if !s.moved["raftlock_"+series] {
			t.Errorf("%s has not moved", series)
		}
	}
}

// playJob lets a job become overdue. Then it succeeds and gives up on a clock that is ahead, and is paused.
func (s *scrapes) playJob(t *testing.T) {
	cluster := testcluster.New(t, 1)
	locks, ahead := cluster.Client(), cluster.Client()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_ = schedule.Run(ctx, locks, "report", "@hourly", func(context.Context, time.Time, int64) error { return nil }) // it times out
	s.scrape(t, "jobs", prommetrics.NewJobs(locks))
	time.Sleep(2 * time.Hour)
	s.scrape(t, "jobs", prommetrics.NewJobs(locks))

	ahead.SkewRate(24 * 3600e6)
	time.Sleep(time.Second)
	ahead.SkewRate(0)
	for i, result := range []error{nil, nil, schedule.Permanent(io.EOF), schedule.Permanent(io.EOF)} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		_ = schedule.Run(ctx, ahead, "report", "@hourly", func(context.Context, time.Time, int64) error {
			time.Sleep(time.Duration(i) * time.Second)
			return result
		})
		cancel()
		s.scrape(t, "jobs", prommetrics.NewJobs(locks))
	}
	wantError(t, "pause", schedule.Pause(t.Context(), locks, "report"), nil)
	s.scrape(t, "jobs", prommetrics.NewJobs(locks))
	time.Sleep(time.Minute)
	s.scrape(t, "jobs", prommetrics.NewJobs(locks))
}

// playLongRun looks twice at one attempt.
func (s *scrapes) playLongRun(t *testing.T) {
	locks := testcluster.New(t, 1).Client()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	wantError(t, "run", schedule.Run(ctx, locks, "report", "* * * * *", func(context.Context, time.Time, int64) error {
		defer stop()
		for range 2 {
			time.Sleep(time.Second)
			s.scrape(t, "long run", prommetrics.NewJobs(locks))
		}
		return nil
	}), context.Canceled)
}

// playElection lets the only candidate lead and leave.
func (s *scrapes) playElection(t *testing.T) {
	locks := testcluster.New(t, 1).Client()
	groups := prommetrics.NewGroups(locks)
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	wantError(t, "lead", group.NewElection(locks, "shop").Run(ctx, func(context.Context, int64) error {
		s.scrape(t, "election", groups)
		leave()
		return nil
	}), nil)
	s.scrape(t, "election", groups)
}

// playGroup spreads more and more items, whose work fails.
func (s *scrapes) playGroup(t *testing.T) {
	locks, lists, ended := testcluster.New(t, 1).Client(), make(chan []string), make(chan error)
	ctx, stop := context.WithCancel(t.Context())
	go func() {
		ended <- group.Spread(ctx, locks, "shop", nil, func(context.Context, string, int64) error { return io.EOF }, group.WithItems(lists))
	}()
	for _, items := range [][]string{{"a"}, {"a", "b"}} {
		lists <- items
		time.Sleep(10 * time.Second)
		s.scrape(t, "groups", prommetrics.NewGroups(locks))
	}
	stop()
	wantError(t, "spread", <-ended, context.Canceled)
}

// playOverload makes more calls than a slow disk can serve, in process and over the network.
func (s *scrapes) playOverload(t *testing.T) {
	cluster := testcluster.New(t, 1, testcluster.WithGRPC())
	cfg := cluster.ClientConfig()
	cfg.EnableMetrics = true
	remote := cluster.Dial(cfg)
	for _, locks := range []client.Client{cluster.Client(), remote} {
		s.scrape(t, "overloaded", prommetrics.NewMember(cluster.Node(0)), prommetrics.New(remote.GetMetrics()))
		cluster.DelayDisk(0, 0, 0)
		wantError(t, "the first call", client.Do(t.Context(), locks, "first", func(context.Context, int64) error { return nil }), nil)
		cluster.DelayDisk(0, 100*time.Millisecond, 0)
		for i := range 300 {
			go func() {
				_, _ = client.Hold(t.Context(), locks, fmt.Sprint(i), client.WithWait(50*time.Millisecond))
			}()
		}
		time.Sleep(5 * time.Second)
	}
	s.scrape(t, "overloaded", prommetrics.NewMember(cluster.Node(0)), prommetrics.New(remote.GetMetrics()))
}

// playDeadlock lets a holder wait for its own lock.
func (s *scrapes) playDeadlock(t *testing.T) {
	node := testcluster.New(t, 1).Node(0)
	s.scrape(t, "deadlocked", prommetrics.NewMember(node))
	wantError(t, "the outer call", client.Do(t.Context(), node.Client(), "a", func(ctx context.Context, _ int64) error {
		go func() { _, _ = client.Hold(ctx, node.Client(), "a") }()
		time.Sleep(10 * time.Second)
		s.scrape(t, "deadlocked", prommetrics.NewMember(node))
		return nil
	}), nil)
}

// playReadmission lets a follower come back with an empty disk.
func (s *scrapes) playReadmission(t *testing.T) {
	cluster := testcluster.New(t, 3, testcluster.WithReadmit())
	leader, follower := prommetrics.NewMember(cluster.Node(cluster.Leader())), (cluster.Leader()+1)%3
	s.scrape(t, "readmitting", leader)
	cluster.LoseDisk(follower)
	cluster.Restart(follower)
	time.Sleep(10 * time.Second)
	s.scrape(t, "readmitting", leader)
}

// playJoin replaces a voter. The series of Join are absent until their event, so they move by appearing.
func (s *scrapes) playJoin(t *testing.T) {
	before, site := maps.Clone(s.labels), newSite(t, names(3)...)
	site.adjust = joining(site, "")
	members := site.start(names(3)...)
	appears := func(metric string) {
		eventually(t, metric, func() bool {
			for name, m := range members {
				s.scrape(t, name, prommetrics.NewMember(m))
			}
			return s.labels[metric] != ""
		})
		s.moved[metric] = before[metric] == ""
	}
	appears("raftlock_instance_role")
	wantError(t, "close", members["n1"].Close(), nil)
	appears("raftlock_voter_change_waiting")
	eventually(t, "the missing voter", func() bool { return members["n2"].Metrics(t.Context()).Instance.FailureTolerance == 0 })
	s.scrape(t, "n2", prommetrics.NewMember(members["n2"]))
	site.move("n4")
	site.start("n4")
	appears("raftlock_voter_changes_total")

	// A cluster of one takes the address of n1.
	other := embed.Config{Name: "other", Standalone: true, DataDir: t.TempDir()}
	alone := openMember(t, other)
	awaitReady(t, other.Name, alone)
	wantError(t, "close", alone.Close(), nil)
	other.Standalone, other.Join, other.ListenPeer = false, []string{site.addrs["n1"]}, site.addrs["n1"]
	openMember(t, other)
	eventually(t, "the second cluster", func() bool {
		s.scrape(t, "n2", prommetrics.NewMember(members["n2"]))
		return s.moved["raftlock_two_clusters"] && s.moved["raftlock_failure_tolerance"]
	})
}

// playArbiter uses made-up states, because the real ones take minutes to reach.
func (s *scrapes) playArbiter(t *testing.T) {
	for n := range 2 {
		d := time.Duration(n) * time.Second
		s.scrape(t, "arbiter", prommetrics.NewMember(arbiterState{
			Grace: d, MandateLeft: d, FailingFor: d, Paired: n > 0, Off: n > 0, RecordsLeftOut: n,
			LastTakeover: metrics.Takeover{Reason: "pair", At: time.Unix(int64(n), 0), Pause: d},
		}))
	}
}

type arbiterState metrics.Arbiter

func (a arbiterState) Metrics(context.Context) metrics.Member {
	return metrics.Member{Instance: metrics.Instance{Arbiter: (*metrics.Arbiter)(&a)}}
}

// playFaults moves what needs faults, or time.
func (s *scrapes) playFaults(t *testing.T) {
	cluster := testcluster.New(t, 3, testcluster.WithSnapshots(raftlock.Snapshots{MinLogBytes: 1024, KeepLogBytes: 1024}))
	scrapeAfter := func(d time.Duration) {
		time.Sleep(d)
		for i := range 3 {
			s.scrape(t, fmt.Sprint(i), prommetrics.NewMember(cluster.Node(i)))
		}
	}
	leader := cluster.Leader()
	locks, follower := cluster.Node(leader).Client(), (leader+1)%3
	scrapeAfter(time.Second)

	mustTake(t, locks, "a", "holder", 2*time.Second)
	if _, err := locks.EnqueueWaiter(t.Context(), &client.EnqueueWaiterRequest{LockID: "a", ClientID: "waiter", Timeout: 1500 * time.Millisecond}); err != nil {
		t.Fatal(err)
	}
	scrapeAfter(time.Second)
	loseALock(t, locks)

	cluster.Isolate(follower)
	for i := range 200 {
		mustTake(t, locks, fmt.Sprint("lock-", i), "filler", time.Second)
	}
	scrapeAfter(3 * time.Second)
	cluster.Heal()
	scrapeAfter(5 * time.Second)

	leader = cluster.Leader()
	cluster.HangDisk(leader)
	pending := make(chan struct{})
	go func() {
		defer close(pending)
		_, _ = cluster.Node(leader).Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "b", ClientID: "holder"}) // any outcome will do
	}()
	scrapeAfter(100 * time.Millisecond)
	scrapeAfter(3 * time.Second)
	cluster.MendDisk(leader)
	<-pending

	cluster.Add()
	scrapeAfter(5 * time.Second)
	cluster.LoseDisk(3)
	cluster.Restart(3)
	scrapeAfter(5 * time.Second)
}

func mustTake(t *testing.T, locks client.Client, lock, holder string, ttl time.Duration) {
	t.Helper()
	if _, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: lock, ClientID: holder, TTL: ttl}); err != nil {
		t.Fatal(err)
	}
}

// loseALock works for longer than its TTL.
func loseALock(t *testing.T, locks client.Client) {
	t.Helper()
	for worked := false; !worked; { // on a busy machine, the TTL can end before the work begins
		err := client.DoWithLock(t.Context(), locks, client.NewClientID("lock"), "slow", 100*time.Millisecond, func(ctx context.Context) error {
			worked = true
			<-ctx.Done()
			return nil
		})
		if !errors.Is(err, client.ErrLockLost) {
			t.Fatal(err)
		}
	}
}

// playNetwork moves what needs files, ports and TLS.
func (s *scrapes) playNetwork(t *testing.T) {
	ca, site := certtest.NewCA(t, "ca"), newSite(t, "n1")
	files := ca.Files(t, certtest.Leaf{Name: "n1"})
	cfg := site.config("n1")
	cfg.ListenClient, cfg.ClientTLSFiles, cfg.PeerTLSFiles = "127.0.0.1:0", embed.TLSFiles(files), embed.TLSFiles(files)
	m := openMember(t, cfg)
	awaitReady(t, "n1", m)
	remote, err := client.Dial(client.Config{Endpoints: []string{m.ClientAddr()}, TLSFiles: client.TLSFiles(files), EnableMetrics: true})
	if err != nil {
		t.Fatal(err)
	}
	defer remote.Close()
	scrape := func() {
		s.scrape(t, "embedded", prommetrics.NewMember(m), prommetrics.NewGRPC(m), prommetrics.New(remote.GetMetrics()))
	}
	mustTake(t, remote, "a", "holder", longTTL)
	scrape()

	loseALock(t, remote)
	ca.Issue(t, files, certtest.Leaf{Name: "n1", Expires: time.Now().Add(1000 * time.Hour)})
	renewed, err := client.Dial(client.Config{Endpoints: []string{m.ClientAddr()}, TLSFiles: client.TLSFiles(files)})
	wantError(t, "dial", err, nil)
	defer renewed.Close()
	mustTake(t, renewed, "renewed", "holder", longTTL)
	if err := os.WriteFile(cfg.DataDir+"/wal/grown.tmp", []byte("a new segment would take 16 MiB of calls"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, addr := range []string{m.ClientAddr(), m.PeerAddr()} {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := io.WriteString(conn, "this is not TLS\n"); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "both handshakes have failed", func() bool {
		tls := m.Metrics(t.Context()).TLS
		return tls["client"].HandshakeFailures > 0 && tls["peer"].HandshakeFailures > 0
	})
	if testsize.Windows { // its clock is too coarse for the delay of an idle process
		s.moved["raftlock_scheduling_delay_seconds"] = true
	}
	eventually(t, "a new scheduling delay", func() bool {
		scrape()
		return s.moved["raftlock_scheduling_delay_seconds"]
	})
}

// A call can time out before its request is read. That looks like a request that is missing.
func TestCallWithoutARequestIsCountedButLacksNoPermission(t *testing.T) {
	g := newGuarded(t, 1, `{"billing": {"lock": ["invoices/*"], "limits": {"connections": 2}}}`)
	g.must(errorOf(pb.NewRaftLockClient(g.conn("billing", "n1")).Ping(t.Context(), new(pb.PingRequest)))) // one place is left
	conn := g.conn("billing", "n1")
	missing, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true}, pb.RaftLock_Acquire_FullMethodName)
	g.must(err)
	g.must(missing.CloseSend())
	if missing.RecvMsg(new(pb.AcquireResponse)) == nil {
		t.Error("a call without a request has succeeded")
	}
	notUTF8 := wrapperspb.Bytes([]byte{0xff})
	err = conn.Invoke(t.Context(), pb.RaftLock_Acquire_FullMethodName, notUTF8, new(pb.AcquireResponse))
	if status.Code(err) != codes.InvalidArgument {
		t.Errorf("a broken request: %v", err)
	}
	if g.audit.says("refused") {
		t.Errorf("the audit log has a refusal:\n%s", g.audit)
	}
	_, err = pb.NewRaftLockClient(g.conn("billing", "n1")).Ping(t.Context(), new(pb.PingRequest))
	if status.Code(err) != codes.ResourceExhausted {
		t.Errorf("the connection of these calls was not counted: %v", err)
	}
}
