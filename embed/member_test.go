package embed_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
)

// Members that are started at the same time, as a fleet is, find each other, and
// every one of them serves.
func TestStartClusters(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3, 5} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			if testing.Short() && size == 5 {
				t.Skip("short")
			}
			t.Parallel()
			s := newSite(t, names(size)...)
			members := startTogether(t, s)
			last := int64(0)
			for _, name := range names(size) {
				token := acquire(t, members[name], "lock-of-"+name, name)
				if token <= last {
					t.Errorf("token %d after %d", token, last)
				}
				last = token
			}
			for _, name := range names(size) { // each sees what the others did
				for _, other := range names(size) {
					if info := lockInfo(t, members[name], "lock-of-"+other); info.OwnerID != other {
						t.Errorf("%s says that %q holds the lock of %s", name, info.OwnerID, other)
					}
				}
			}
		})
	}
}

// startTogether calls Start for every member at the same time.
func startTogether(t *testing.T, s *site) map[string]*embed.Member {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	var mu sync.Mutex
	members := map[string]*embed.Member{}
	var starting sync.WaitGroup
	for name := range s.addrs {
		cfg := s.config(name)
		starting.Go(func() {
			m, err := embed.Start(ctx, cfg)
			if err != nil {
				t.Errorf("start %s: %v", cfg.Name, err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			members[cfg.Name] = m
		})
	}
	starting.Wait()
	t.Cleanup(func() {
		for _, m := range members {
			_ = m.Close()
		}
	})
	if t.Failed() {
		t.FailNow()
	}
	return members
}

func TestClusterOfOneNeedsNoAddress(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]embed.Config{
		"no cluster": {},
		"port 0":     {InitialCluster: map[string]string{"n1": "127.0.0.1:0"}},
		"listen at 0": {
			InitialCluster: map[string]string{"n1": "127.0.0.1:7101"}, ListenPeer: "localhost:0",
		},
	} {
		cfg.Name, cfg.DataDir, cfg.Standalone, cfg.TickInterval = "n1", t.TempDir(), true, tick
		m := openMember(t, cfg)
		awaitReady(t, "n1", m)
		acquire(t, m, "a", "c")
		host, port, err := net.SplitHostPort(m.PeerAddr())
		if err != nil || port == "0" || !net.ParseIP(host).IsLoopback() {
			t.Errorf("%s: listens at %q: %v", name, m.PeerAddr(), err)
		}
	}
}

func TestPeerListener(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m := openMember(t, embed.Config{Name: "n1", DataDir: t.TempDir(), Standalone: true, PeerListener: l})
	if m.PeerAddr() != l.Addr().String() {
		t.Errorf("listens at %s, was given %s", m.PeerAddr(), l.Addr())
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the listener is open after Close: %v", err)
	}
}

// ctx bounds the call: when it ends first, nothing is left behind; when it ends
// afterwards, the member does not notice.
func TestStartIsBoundedByItsContext(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1", "n2")
	for range 3 {
		ctx, cancel := context.WithCancel(context.Background())
		cfg := s.config("n1")
		failed := make(chan error, 1)
		go func() {
			_, err := embed.Start(ctx, cfg)
			failed <- err
		}()
		eventually(t, "the port is listened on", func() bool {
			conn, err := net.Dial("tcp", s.addrs["n1"])
			if err == nil {
				_ = conn.Close()
			}
			return err == nil
		})
		cancel()
		if err := <-failed; !errors.Is(err, context.Canceled) {
			t.Fatalf("Start returned %v", err)
		}
		l, err := net.Listen("tcp", s.addrs["n1"])
		if err != nil {
			t.Fatalf("the port is not free after Start: %v", err)
		}
		_ = l.Close()
	}

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	m, err := embed.Start(ctx, embed.Config{Name: "n3", DataDir: t.TempDir(), Standalone: true, TickInterval: tick})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	cancel()
	acquire(t, m, "a", "c")
	if isClosed(m.Done()) {
		t.Error("the member ended with the context of Start")
	}
}

func TestStartWithAnEndedContext(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("short")
	}
	s := newSite(t, "n1", "n2")
	ctx, cancel := context.WithDeadline(context.Background(), time.Unix(0, 0))
	defer cancel()
	for range 2 {
		if _, err := embed.Start(ctx, s.config("n1")); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Start returned %v", err)
		}
	}
}

// A first start needs every member: with two of three nobody serves, whichever
// they are and in whatever order they come.
func TestFirstStartNeedsAllMembers(t *testing.T) {
	t.Parallel()
	orders := [][]string{{"n1", "n2", "n3"}, {"n3", "n2", "n1"}, {"n3", "n1", "n2"}, {"n2", "n1", "n3"}}
	for _, order := range orders[:testsize.Pick(1, 4)] {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			t.Parallel()
			s := newSite(t, order...)
			s.adjust = func(cfg *embed.Config) { cfg.RequestTimeout = 300 * time.Millisecond }
			members := map[string]*embed.Member{}
			late := order[2]
			_ = s.held[late].Close() // or its peers would wait for an answer
			delete(s.held, late)
			for _, name := range order[:2] {
				members[name] = s.open(name)
			}
			for name, m := range members {
				refusesForWantOfLeader(t, m)
				if isClosed(m.Ready()) {
					t.Errorf("%s is ready", name)
				}
			}
			s.adjust = nil
			members[late] = s.open(late)
			for name, m := range members {
				awaitReady(t, name, m)
			}
			for name, m := range members {
				eventually(t, name+" grants a lock", func() bool { // two of them have little time for a call
					_, err := m.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "lock-of-" + name, ClientID: name})
					return err == nil
				})
			}
		})
	}
}

// refusesForWantOfLeader makes calls that nobody can answer.
func refusesForWantOfLeader(t *testing.T, m *embed.Member) {
	t.Helper()
	c := m.Client()
	c.SetRetryPolicy(client.RetryPolicy{}) // each attempt is held on its own
	_, err := c.Acquire(context.Background(), &client.AcquireRequest{LockID: "a", ClientID: "c"})
	var ce *client.ClientError
	if !errors.As(err, &ce) || ce.Code != pb.ErrorCode_NO_LEADER || !errors.Is(err, client.ErrLeaderUnavailable) {
		t.Errorf("Acquire without a leader: %v", err)
	} else if ce.Details["outcome"] != "not_proposed" {
		t.Errorf("Acquire without a leader: details %v", ce.Details)
	}
	if h, err := c.Health(context.Background(), &client.HealthRequest{}); !errors.Is(err, client.ErrUnavailable) && !errors.Is(err, client.ErrLeaderUnavailable) {
		t.Errorf("Health without a leader: %v, %v", h, err)
	}
}

// No member campaigns by itself within the election timeout. So who leads before then was told to.
func TestCloseHandsTheLeadershipOver(t *testing.T) {
	t.Parallel()
	s := newSite(t, names(3)...)
	const election = 15 * time.Second // a start can take a heartbeat, which is a fifth of it
	s.adjust = func(cfg *embed.Config) { cfg.TickInterval, cfg.ElectionTicks = election/300, 300 }
	members := s.start(names(3)...)
	for len(members) > 1 {
		leader := leaderOf(t, members)
		closing := members[leader]
		delete(members, leader)
		var other *embed.Member
		for _, other = range members {
			break
		}
		begun := time.Now()
		before := acquire(t, other, "before-"+leader, "c")
		if err := closing.Close(); err != nil {
			t.Errorf("close %s: %v", leader, err)
		}
		if len(members) < 2 {
			return // no majority is left
		}
		next := leaderOf(t, members)
		if time.Since(begun) >= election {
			t.Errorf("%s leads only after an election timeout", next)
		}
		if token := acquire(t, other, "after-"+leader, "c"); token <= before {
			t.Errorf("token %d after %d", token, before)
		}
		if next == leader {
			t.Errorf("%s still leads", next)
		}
	}
}

// Callers of the other members do not notice that the leader is closed.
func TestCloseUnderLoad(t *testing.T) {
	t.Parallel()
	s := newSite(t, names(3)...)
	members := s.start(names(3)...)
	leader := leaderOf(t, members)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	var load sync.WaitGroup
	begun := make(chan struct{}, 64)
	closed := make(chan struct{})
	for name, m := range members {
		if name == leader {
			continue
		}
		for w := range 8 {
			load.Go(func() {
				id := fmt.Sprintf("%s-%d", name, w)
				if err := pairsUntil(ctx, m.Client(), id, begun, closed); err != nil {
					t.Errorf("%s: %v", id, err)
				}
			})
		}
	}
	for range 16 {
		<-begun
	}
	if err := members[leader].Close(); err != nil {
		t.Errorf("close: %v", err)
	}
	close(closed)
	load.Wait()
}

// pairsUntil takes and releases a lock of its own until stop is closed, and a
// few times more.
func pairsUntil(ctx context.Context, c client.Client, id string, begun chan<- struct{}, stop <-chan struct{}) error {
	last := int64(0)
	for i, after := 0, 0; after < 5; i++ {
		token, err := pair(ctx, c, id, fmt.Sprint(i))
		if err != nil {
			return err
		}
		if token <= last {
			return fmt.Errorf("token %d after %d", token, last)
		}
		last = token
		if i == 0 {
			begun <- struct{}{}
		}
		if isClosed(stop) {
			after++
		}
	}
	return nil
}

// pair takes and releases the lock id.
func pair(ctx context.Context, c client.Client, id, request string) (token int64, err error) {
	got, err := c.Acquire(ctx, &client.AcquireRequest{LockID: id, ClientID: id, RequestID: request, TTL: longTTL})
	if err != nil {
		return 0, err
	}
	_, err = c.Release(ctx, &client.ReleaseRequest{LockID: id, ClientID: id, Version: got.Lock.Version})
	return got.Lock.Version, err
}

func TestCloseTwiceAndAtTheSameTime(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("short")
	}
	s := newSite(t, names(3)...)
	members := s.start(names(3)...)
	var closing sync.WaitGroup
	for name, m := range members {
		for range 4 {
			closing.Go(func() {
				if err := m.Close(); err != nil {
					t.Errorf("close %s: %v", name, err)
				}
				if !isClosed(m.Done()) || m.Err() != nil {
					t.Errorf("%s after Close: done %t, err %v", name, isClosed(m.Done()), m.Err())
				}
			})
		}
	}
	closing.Wait()
	for name, m := range members {
		if err := m.Close(); err != nil {
			t.Errorf("close %s again: %v", name, err)
		}
	}
}

// The last one has nobody to hand anything to.
func TestCloseWhenTheOthersAreGone(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("short")
	}
	s := newSite(t, names(3)...)
	members := s.start(names(3)...)
	leader := leaderOf(t, members)
	last := members[leader]
	delete(members, leader)
	closeAll(t, members)
	if err := last.Close(); err != nil {
		t.Errorf("close: %v", err)
	}
}

func TestCloseBeforeTheClusterIsFormed(t *testing.T) {
	t.Parallel()
	s := newSite(t, names(3)...)
	for _, name := range []string{"n1", "n2"} {
		if err := s.open(name).Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	}
}

// everyCall makes one call of each kind that asks the member.
func everyCall(ctx context.Context, c client.Client) map[string]error {
	errs := map[string]error{}
	_, errs["Acquire"] = c.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "c", Wait: true})
	_, errs["Release"] = c.Release(ctx, &client.ReleaseRequest{LockID: "a", ClientID: "c", Version: 1})
	_, errs["Renew"] = c.Renew(ctx, &client.RenewRequest{LockID: "a", ClientID: "c", Version: 1, NewTTL: longTTL})
	_, errs["GetLockInfo"] = c.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "a"})
	_, errs["GetLocks"] = c.GetLocks(ctx, &client.GetLocksRequest{})
	_, errs["EnqueueWaiter"] = c.EnqueueWaiter(ctx, &client.EnqueueWaiterRequest{LockID: "a", ClientID: "c"})
	_, errs["CancelWait"] = c.CancelWait(ctx, &client.CancelWaitRequest{LockID: "a", ClientID: "c"})
	_, errs["GetBackoffAdvice"] = c.GetBackoffAdvice(ctx, &client.BackoffAdviceRequest{LockID: "a"})
	_, errs["GetStatus"] = c.GetStatus(ctx, &client.GetStatusRequest{})
	_, errs["Health"] = c.Health(ctx, &client.HealthRequest{})
	return errs
}

func checkClosed(t *testing.T, call string, err error) {
	t.Helper()
	if !errors.Is(err, raftlock.ErrClosed) || !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("%s on a closed member: %v", call, err)
	}
}

func TestCallsAfterClose(t *testing.T) {
	t.Parallel()
	lone := newSite(t, "n1")
	served := lone.start("n1")["n1"]
	c := served.Client()
	waiting := newSite(t, "n1", "n2").open("n1")
	for name, m := range map[string]*embed.Member{"a member that served": served, "one that never formed": waiting} {
		t.Run(name, func(t *testing.T) {
			if err := m.Close(); err != nil {
				t.Fatal(err)
			}
			for call, err := range everyCall(context.Background(), m.Client()) {
				checkClosed(t, call, err)
			}
		})
	}
	for call, err := range everyCall(context.Background(), c) {
		checkClosed(t, call, err)
	}
}

// What is pending when a member is closed ends, and says why.
func TestCallsDuringClose(t *testing.T) {
	t.Parallel()
	lone := newSite(t, "n1").start("n1")["n1"]
	acquire(t, lone, "a", "holder")
	errs := make(chan error, 9)
	for i := range 8 {
		req := &client.AcquireRequest{LockID: "a", ClientID: fmt.Sprint(i), Wait: true, WaitTimeout: longTTL}
		if i%2 == 0 {
			req.RequestID = "r"
		}
		go func() {
			_, err := lone.Client().Acquire(context.Background(), req)
			errs <- err
		}()
	}
	eventually(t, "all wait", func() bool { return lockInfo(t, lone, "a").WaiterCount == 8 })

	unformed := newSite(t, "n1", "n2").open("n1")
	go func() {
		_, err := unformed.Client().GetLockInfo(context.Background(), &client.GetLockInfoRequest{LockID: "a"})
		errs <- err
	}()
	closeAll(t, map[string]*embed.Member{"lone": lone, "unformed": unformed})
	for range 9 {
		checkClosed(t, "a pending call", <-errs)
	}
}

// Whoever waits away from the leader goes on waiting when the leader is closed,
// in the order in which they came.
func TestWaitersOutliveTheirLeader(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("short")
	}
	s := newSite(t, names(3)...)
	members := s.start(names(3)...)
	leader := leaderOf(t, members)
	rest := slices.DeleteFunc(names(3), func(name string) bool { return name == leader })
	token := acquire(t, members[rest[0]], "a", "holder")
	type grant struct {
		id      string
		version int64
		err     error
	}
	grants := make(chan grant, 6)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for i := range 6 {
		c, id := members[rest[i%2]].Client(), fmt.Sprintf("w%d", i)
		go func() {
			got, err := c.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: id, RequestID: "r", Wait: true, TTL: longTTL})
			if err != nil {
				grants <- grant{id: id, err: err}
				return
			}
			grants <- grant{id, got.Lock.Version, nil}
		}()
		eventually(t, id+" waits", func() bool { return int(lockInfo(t, members[rest[0]], "a").WaiterCount) == i+1 })
	}
	if err := members[leader].Close(); err != nil {
		t.Errorf("close: %v", err)
	}
	holder := "holder"
	for i := range 6 {
		release(t, members[rest[1]], "a", holder, token)
		g := <-grants
		if want := fmt.Sprintf("w%d", i); g.err != nil || g.id != want || g.version <= token {
			t.Fatalf("grant %d is %+v after token %d, want %s", i, g, token, want)
		}
		holder, token = g.id, g.version
	}
}

func TestListenersAreClosedOnce(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, name := range []string{"n1", "n2"} { // Open refuses n2: the directory is that of n1
		peers, clients := newCountedListener(t), newCountedListener(t)
		m, err := embed.Start(t.Context(), embed.Config{
			Name: name, DataDir: dir, Standalone: true, TickInterval: tick, PeerListener: peers, ClientListener: clients,
		})
		if err == nil {
			err = m.Close()
		}
		if (err != nil) != (name == "n2") {
			t.Fatalf("%s: error %v", name, err)
		}
		if p, c := peers.closes.Load(), clients.closes.Load(); p != 1 || c != 1 {
			t.Errorf("%s has closed PeerListener %d times, and ClientListener %d times", name, p, c)
		}
	}
}

// The first start needs all members. While one is missing, everything that an operator
// looks at names it, with its address and the reason.
func TestFirstStartNamesWhoIsMissing(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1", "n2", "n3")
	_ = s.held["n3"].Close() // nobody listens there
	delete(s.held, "n3")
	m := s.open("n1")
	s.open("n2")
	want := "waits for n3 (" + s.addrs["n3"] + ": connection refused)"
	ctx := t.Context()

	var health *client.HealthStatus
	eventually(t, "health says "+want, func() bool {
		var err error
		health, err = m.Client().Health(ctx, &client.HealthRequest{})
		return errors.Is(err, client.ErrUnavailable) && strings.HasSuffix(health.Message, want)
	})
	status, err := m.Client().GetStatus(ctx, &client.GetStatusRequest{})
	if err != nil || status.RaftStatus.NodeID != "n1" || status.Health.Message != health.Message {
		t.Errorf("status: %+v, %v", status, err)
	}
	answer := httptest.NewRecorder()
	m.HealthHandler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/", nil))
	if got := answer.Body.String(); answer.Code != http.StatusServiceUnavailable || !strings.Contains(got, want) {
		t.Errorf("health over HTTP: %d %q", answer.Code, got)
	}
	eventually(t, "a call says "+want, func() bool {
		brief, cancel := context.WithTimeout(ctx, 10*time.Millisecond) // may be over before the call begins
		defer cancel()
		_, err := m.Client().Acquire(brief, &client.AcquireRequest{LockID: "a", ClientID: "c"})
		return err != nil && strings.Contains(err.Error(), want)
	})
	eventually(t, "the log says for whom n1 waits", func() bool {
		return s.log.says("waiting for another member", "peer=n3", "address="+s.addrs["n3"], "connection refused")
	})
}

func TestStartNamesWhoIsMissing(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1", "n2")
	_ = s.held["n2"].Close() // nobody listens there
	delete(s.held, "n2")
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		eventually(t, "the member waits", func() bool { return s.log.says("waiting for another member") })
	}()
	m, err := embed.Start(ctx, s.config("n1"))
	if err == nil {
		_ = m.Close()
		t.Fatal("started")
	}
	if want := "waits for n2 (" + s.addrs["n2"] + ": connection refused)"; !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), want) {
		t.Errorf("the error does not say %q: %v", want, err)
	}
}

// A child process that the host is starting keeps the ports of a closed member for a moment.
func TestOpenWaitsForAPortThatLingers(t *testing.T) {
	peers, clients := testport.Reserve(t), testport.Reserve(t)
	for _, addr := range []string{peers, clients} {
		synctest.Test(t, func(t *testing.T) {
			lingering, err := net.Listen("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			defer lingering.Close()
			time.AfterFunc(100*time.Millisecond, func() { _ = lingering.Close() })
			m := openMember(t, embed.Config{Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenPeer: peers, ListenClient: clients})
			if err := m.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

// wire passes connections on to a member until it is cut: one direction between
// two members, as every member dials its own streams.
type wire struct {
	listener net.Listener
	target   string
	work     sync.WaitGroup

	mu    sync.Mutex
	isCut bool
	conns map[net.Conn]bool
}

func newWire(tb testing.TB, target string) *wire {
	tb.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	w := &wire{listener: l, target: target, conns: map[net.Conn]bool{}}
	w.work.Go(w.accept)
	tb.Cleanup(func() {
		_ = l.Close()
		w.cut()
		w.work.Wait()
	})
	return w
}

// cut breaks the connections; new ones are closed at once until mend.
func (w *wire) cut() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isCut = true
	for c := range w.conns {
		_ = c.Close()
	}
	clear(w.conns)
}

func (w *wire) mend() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isCut = false
}

func (w *wire) accept() {
	for {
		near, err := w.listener.Accept()
		if err != nil {
			return
		}
		far, err := net.Dial("tcp", w.target)
		if err != nil || !w.keep(near, far) {
			_ = near.Close()
			if far != nil {
				_ = far.Close()
			}
		}
	}
}

func (w *wire) keep(near, far net.Conn) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isCut {
		return false
	}
	w.conns[near], w.conns[far] = true, true
	w.work.Go(func() { w.pass(near, far) })
	w.work.Go(func() { w.pass(far, near) })
	return true
}

func (w *wire) pass(from, to net.Conn) {
	_, _ = io.Copy(to, from) // its end is all that matters
	w.mu.Lock()
	defer w.mu.Unlock()
	_, _ = from.Close(), to.Close()
	delete(w.conns, from)
	delete(w.conns, to)
}

// wired is a started cluster of three whose streams all go over wires.
type wired struct {
	*site
	members map[string]*embed.Member
	wires   map[string]*wire // by "from to"
}

func newWired(t *testing.T, adjust func(*embed.Config)) *wired {
	t.Helper()
	w := &wired{site: newSite(t, names(3)...), wires: map[string]*wire{}}
	w.adjust = func(cfg *embed.Config) {
		for to, addr := range cfg.InitialCluster {
			if key := cfg.Name + " " + to; to != cfg.Name {
				if w.wires[key] == nil {
					w.wires[key] = newWire(t, addr)
				}
				cfg.InitialCluster[to] = w.wires[key].listener.Addr().String()
			}
		}
		cfg.ListenPeer = ""
		if cfg.PeerListener == nil {
			cfg.ListenPeer = w.addrs[cfg.Name]
		}
		adjust(cfg)
	}
	w.members = w.start(names(3)...)
	return w
}

// Streams break all the time, and nobody loses a call by it.
func TestCallsWhileStreamsBreak(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("short")
	}
	w := newWired(t, func(cfg *embed.Config) { cfg.RequestTimeout = patience })
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	defer cancel()
	var load sync.WaitGroup
	begun, stop := make(chan struct{}, 64), make(chan struct{})
	for name, m := range w.members {
		for i := range 4 {
			load.Go(func() {
				// The streams break more often than the default allows for.
				c, policy := m.Client(), client.DefaultRetryPolicy()
				policy.MaxRetries = 1000
				c.SetRetryPolicy(policy)
				id := fmt.Sprintf("%s-%d", name, i)
				if err := pairsUntil(ctx, c, id, begun, stop); err != nil {
					t.Errorf("%s: %v", id, err)
				}
			})
		}
	}
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for range 5 {
		for _, wire := range w.wires {
			wire.cut()
			<-ticker.C
			wire.mend()
			<-ticker.C
		}
	}
	close(stop)
	load.Wait()
}
