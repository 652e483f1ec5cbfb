package embed_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testwait"
)

const (
	// tick makes an election take a fifth of a second.
	tick = 10 * time.Millisecond
	// patience is how long a test waits for what must come about.
	patience = 30 * time.Second
	// longTTL outlasts every test.
	longTTL = time.Hour
)

// site is the place of one test's cluster: where its members keep their data and
// listen. It closes the members that it opened when the test ends.
type site struct {
	tb    testing.TB
	dir   string
	addrs map[string]string
	log   *logBook
	// held are the listeners of members that were never started.
	held map[string]net.Listener
	// adjust changes the configuration that config makes.
	adjust func(cfg *embed.Config)
}

func newSite(tb testing.TB, names ...string) *site {
	tb.Helper()
	s := &site{tb: tb, dir: tb.TempDir(), addrs: map[string]string{}, held: map[string]net.Listener{}, log: &logBook{}}
	for _, name := range names {
		s.move(name)
	}
	tb.Cleanup(func() {
		for _, l := range s.held {
			_ = l.Close()
		}
		if tb.Failed() {
			tb.Logf("log of the members:\n%s", s.log)
		}
	})
	return s
}

// move gives a member another address.
func (s *site) move(name string) {
	s.tb.Helper()
	if l := s.held[name]; l != nil {
		_ = l.Close()
	}
	l, err := net.Listen("tcp", testport.Reserve(s.tb))
	if err != nil {
		s.tb.Fatal(err)
	}
	s.addrs[name], s.held[name] = l.Addr().String(), l
}

// config is a member's configuration: the first time with the listener that was
// held for it, from then on as a program would write it.
func (s *site) config(name string) embed.Config {
	cluster := map[string]string{}
	for member, addr := range s.addrs {
		cluster[member] = addr
	}
	cfg := embed.Config{
		Name: name, DataDir: filepath.Join(s.dir, name), InitialCluster: cluster, Standalone: len(cluster) == 1,
		TickInterval: tick, Logger: slog.New(slog.NewTextHandler(s.log, nil)),
	}
	if l := s.held[name]; l != nil {
		cfg.PeerListener = l
		delete(s.held, name)
	}
	if s.adjust != nil {
		s.adjust(&cfg)
	}
	return cfg
}

// open opens a member, which the end of the test closes.
func (s *site) open(name string) *embed.Member {
	s.tb.Helper()
	return openMember(s.tb, s.config(name))
}

func openMember(tb testing.TB, cfg embed.Config) *embed.Member {
	tb.Helper()
	m, err := embed.Open(cfg)
	if err != nil {
		tb.Fatalf("open %s: %v", cfg.Name, err)
	}
	tb.Cleanup(func() { _ = m.Close() })
	return m
}

// start opens members and waits until all of them can serve.
func (s *site) start(names ...string) map[string]*embed.Member {
	s.tb.Helper()
	members := map[string]*embed.Member{}
	for _, name := range names {
		members[name] = s.open(name)
	}
	for name, m := range members {
		awaitReady(s.tb, name, m)
	}
	return members
}

func awaitReady(tb testing.TB, name string, m *embed.Member) {
	tb.Helper()
	limit := time.NewTimer(patience)
	defer limit.Stop()
	select {
	case <-m.Ready():
	case <-m.Done():
		tb.Fatalf("member %s has ended: %v", name, m.Err())
	case <-limit.C:
		tb.Fatalf("member %s is not ready within %v", name, patience)
	}
}

func awaitDone(tb testing.TB, m *embed.Member) {
	tb.Helper()
	limit := time.NewTimer(patience)
	defer limit.Stop()
	select {
	case <-m.Done():
	case <-limit.C:
		tb.Fatalf("the member has not ended within %v", patience)
	}
}

// eventually waits until holds does.
func eventually(tb testing.TB, what string, holds func() bool) {
	tb.Helper()
	testwait.Until(tb, patience, 2*time.Millisecond, what, holds)
}

// leaderOf waits for a leader among members and returns its name.
func leaderOf(tb testing.TB, members map[string]*embed.Member) (name string) {
	tb.Helper()
	eventually(tb, "a leader", func() bool {
		for name = range members {
			if members[name].Node().IsLeader() {
				return true
			}
		}
		return false
	})
	return name
}

// acquire takes a lock for longer than the test and returns its token.
func acquire(tb testing.TB, m *embed.Member, lock, id string) int64 {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	got, err := m.Client().Acquire(ctx, &client.AcquireRequest{LockID: lock, ClientID: id, TTL: longTTL})
	if err != nil {
		tb.Fatalf("acquire %s for %s: %v", lock, id, err)
	}
	return got.Lock.Version
}

func release(tb testing.TB, m *embed.Member, lock, id string, version int64) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if _, err := m.Client().Release(ctx, &client.ReleaseRequest{LockID: lock, ClientID: id, Version: version}); err != nil {
		tb.Fatalf("release %s of %s: %v", lock, id, err)
	}
}

func lockInfo(tb testing.TB, m *embed.Member, lock string) *client.LockInfo {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	info, err := m.Client().GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: lock})
	if err != nil {
		tb.Fatalf("look at %s: %v", lock, err)
	}
	return info
}

// closeAll closes members at the same time.
func closeAll(tb testing.TB, members map[string]*embed.Member) {
	tb.Helper()
	var closing sync.WaitGroup
	for name, m := range members {
		closing.Go(func() {
			if err := m.Close(); err != nil {
				tb.Errorf("close %s: %v", name, err)
			}
		})
	}
	closing.Wait()
}

// isClosed reports whether a channel is closed.
func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// refusesOpen opens a configuration that must be refused twice: the second time
// shows that the first one let go of the directory.
func refusesOpen(t *testing.T, cfg func() embed.Config, want error, words ...string) {
	t.Helper()
	for range 2 {
		m, err := embed.Open(cfg())
		if err == nil {
			_ = m.Close()
			t.Fatalf("opened, want %v", want)
		}
		if want == nil || !errors.Is(err, want) {
			t.Fatalf("error is %q, want one around %q", err, want)
		}
		for _, word := range words {
			if !strings.Contains(err.Error(), word) {
				t.Errorf("error %q does not say %q", err, word)
			}
		}
	}
}

// logBook keeps what members log.
type logBook struct{ testlog.Buffer }

// says reports whether one line has all the words.
func (b *logBook) says(words ...string) bool {
	for line := range strings.Lines(b.String()) {
		all := true
		for _, word := range words {
			all = all && strings.Contains(line, word)
		}
		if all {
			return true
		}
	}
	return false
}

func names(n int) (list []string) {
	for i := range n {
		list = append(list, fmt.Sprintf("n%d", i+1))
	}
	return list
}

// guarded is a cluster with TLS and a policy.
type guarded struct {
	*site
	ca      *certtest.CA
	file    string
	policy  *access.Policy
	audit   *logBook
	members map[string]*embed.Member
}

func newGuarded(t *testing.T, size int, policy string, more ...func(*embed.Config)) *guarded {
	t.Helper()
	g := &guarded{site: newSite(t, names(size)...), ca: certtest.NewCA(t, "ca"), file: filepath.Join(t.TempDir(), "policy.json"), audit: &logBook{}}
	g.must(os.WriteFile(g.file, []byte(policy), 0o600))
	var err error
	g.policy, err = access.OpenPolicy(g.file)
	g.must(err)
	g.adjust = func(cfg *embed.Config) {
		files := embed.TLSFiles(g.ca.Files(t, certtest.Leaf{Name: cfg.Name}))
		cfg.ListenClient, cfg.PeerTLSFiles, cfg.ClientTLSFiles, cfg.ServeMembers = "127.0.0.1:0", files, files, true
		cfg.Authorize, cfg.Audit = g.policy.Authorize, slog.New(slog.NewTextHandler(g.audit, nil))
		for _, adjust := range more {
			adjust(cfg)
		}
	}
	g.members = g.start(names(size)...)
	return g
}

func (g *guarded) must(err error) {
	g.tb.Helper()
	if err != nil {
		g.tb.Fatal(err)
	}
}

func (g *guarded) setPolicy(policy string) {
	g.tb.Helper()
	g.must(os.WriteFile(g.file, []byte(policy), 0o600))
	_, err := g.policy.Reload()
	g.must(err)
}

// conn is a connection to a member, with the certificate of an identity.
func (g *guarded) conn(identity, member string) *grpc.ClientConn {
	g.tb.Helper()
	source, err := certs.Open(nil, g.ca.Files(g.tb, certtest.Leaf{Name: identity, ClientOnly: true}), nil)
	g.must(err)
	conn, err := grpc.NewClient(g.members[member].ClientAddr(), grpc.WithTransportCredentials(source.Credentials(nil)))
	g.must(err)
	g.tb.Cleanup(func() { _ = conn.Close() })
	return conn
}

// dial is a client that knows one member.
func (g *guarded) dial(identity, member string) client.Client {
	g.tb.Helper()
	cfg := client.DefaultClientConfig()
	cfg.Endpoints, cfg.DialTimeout = []string{g.members[member].ClientAddr()}, patience
	cfg.RetryPolicy.MaxRetries = 10
	cfg.TLSFiles = client.TLSFiles(g.ca.Files(g.tb, certtest.Leaf{Name: identity, ClientOnly: true}))
	locks, err := client.Dial(cfg)
	g.must(err)
	g.tb.Cleanup(func() { _ = locks.Close() })
	return locks
}

// take gets a lock for longer than the test.
func (g *guarded) take(locks client.Client, lock, id string) *client.Lock {
	g.tb.Helper()
	got, err := locks.Acquire(g.tb.Context(), &client.AcquireRequest{
		LockID: lock, ClientID: id, RequestID: "r", TTL: longTTL, Metadata: map[string]string{"of": id},
	})
	g.must(err)
	return got.Lock
}

func (g *guarded) enqueue(locks client.Client, lock, id string) {
	g.tb.Helper()
	_, err := locks.EnqueueWaiter(g.tb.Context(), &client.EnqueueWaiterRequest{LockID: lock, ClientID: id, Timeout: longTTL})
	g.must(err)
}

func (g *guarded) look(locks client.Client, lock string) *client.LockInfo {
	g.tb.Helper()
	ctx, cancel := context.WithTimeout(g.tb.Context(), patience)
	defer cancel()
	info, err := locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: lock, IncludeWaiters: true})
	g.must(err)
	return info
}

// errorOf drops the result of a call.
func errorOf[R any](_ R, err error) error { return err }

func wantError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// The script is the life of a cluster of one in lock operations, one after the
// other, each of which has one right outcome. The tests that break that life hold
// what is found then against what was acknowledged.
const scriptLength = 500

// scriptStep is one operation.
type scriptStep struct {
	verb byte // a: acquire, n: renew, r: release
	lock string
	of   int // the step whose grant is renewed or released
}

// script takes, renews and gives back a lock in turn with locks that are held for
// a hundred steps.
func script() (steps []scriptStep) {
	held := map[string]int{}
	for n := 0; len(steps) < scriptLength; n++ {
		i := len(steps)
		work, keep := fmt.Sprint("work-", n%7), fmt.Sprint("kept-", n%25)
		steps = append(steps, scriptStep{'a', work, i}, scriptStep{'n', work, i}, scriptStep{'r', work, i})
		if at, ok := held[keep]; ok {
			delete(held, keep)
			steps = append(steps, scriptStep{'r', keep, at})
		} else {
			held[keep] = i + 3
			steps = append(steps, scriptStep{'a', keep, i + 3})
		}
	}
	return steps
}

// aloneConfig is a cluster of one that takes a snapshot every few dozen steps.
func aloneConfig(dir string, log *logBook) embed.Config {
	return embed.Config{
		Name: "n1", DataDir: dir, Standalone: true, TickInterval: tick,
		Snapshots: raftlock.Snapshots{MinLogBytes: 4 << 10, KeepLogBytes: 1 << 10},
		Logger:    slog.New(slog.NewTextHandler(log, nil)),
	}
}

// runScript makes the steps until one fails, and tells of each what token its
// grant has.
func runScript(ctx context.Context, c client.Client, tell func(step int, token int64)) error {
	var tokens [scriptLength]int64
	for i, s := range script() {
		tokens[i] = tokens[s.of]
		var err error
		switch s.verb {
		case 'a':
			req := &client.AcquireRequest{LockID: s.lock, ClientID: "c", RequestID: fmt.Sprint(i), TTL: longTTL}
			if strings.HasPrefix(s.lock, "work") {
				req.Metadata = map[string]string{"fills": strings.Repeat("the log", 30)}
			}
			var got *client.AcquireResult
			if got, err = c.Acquire(ctx, req); err == nil {
				tokens[i] = got.Lock.Version
			}
		case 'n':
			_, err = c.Renew(ctx, &client.RenewRequest{LockID: s.lock, ClientID: "c", Version: tokens[i], NewTTL: longTTL})
		case 'r':
			_, err = c.Release(ctx, &client.ReleaseRequest{LockID: s.lock, ClientID: "c", Version: tokens[i]})
		}
		if err != nil {
			return fmt.Errorf("step %d, %c of %s: %w", i, s.verb, s.lock, err)
		}
		tell(i, tokens[i])
	}
	return nil
}

// checkScript holds a member's table against the tokens of the steps that were
// acknowledged; of the next one, that may have been made or not.
func checkScript(tb testing.TB, m *embed.Member, tokens []int64) {
	tb.Helper()
	steps := script()
	owned, versions := map[string]bool{}, map[string]int64{}
	for i, token := range tokens {
		lock := steps[i].lock
		owned[lock], versions[lock] = steps[i].verb != 'r', token
	}
	begun := ""
	if len(tokens) < len(steps) {
		begun = steps[len(tokens)].lock
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	found, err := m.Client().GetLocks(ctx, &client.GetLocksRequest{})
	if err != nil {
		tb.Fatalf("after %d steps: %v", len(tokens), err)
	}
	last := int64(0)
	for _, token := range tokens {
		last = max(last, token)
	}
	held := map[string]int64{}
	for _, l := range found.Locks {
		if l.OwnerID != "" {
			held[l.LockID] = l.Version
		}
		if l.LockID == begun {
			last = max(last, l.Version)
			continue
		}
		if (l.OwnerID != "") != owned[l.LockID] || versions[l.LockID] != l.Version {
			tb.Errorf("after %d steps: %s is %q's with token %d, acknowledged: held %t with %d",
				len(tokens), l.LockID, l.OwnerID, l.Version, owned[l.LockID], versions[l.LockID])
		}
	}
	for lock, is := range owned {
		if is && held[lock] == 0 && lock != begun {
			tb.Errorf("after %d steps: the grant of %s with token %d is lost", len(tokens), lock, versions[lock])
		}
	}
	if token := acquire(tb, m, "new", "c"); token <= last {
		tb.Errorf("after %d steps: token %d after %d", len(tokens), token, last)
	}
}
