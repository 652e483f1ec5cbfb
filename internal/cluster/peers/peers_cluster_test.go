package peers_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// An idle cluster does nothing but say that its leader lives: its log does not
// grow, its disks are not written to, and no message goes but heartbeats and
// their answers, as many as the ticks allow. So it is with an empty table, and
// with one in which locks are held and waited for but none ends.
func TestLongIdleClusterOnlyBeats(t *testing.T) {
	testsize.LongOnly(t)
	disks := map[string]func(t *testing.T, dir string) raftlock.Storage{
		"memory": func(*testing.T, string) raftlock.Storage { return raftlock.NewMemoryStorage() },
		"log": func(t *testing.T, dir string) raftlock.Storage {
			disk, err := walstore.Open(walstore.Config{Dir: dir})
			if err != nil {
				t.Fatal(err)
			}
			return disk
		},
	}
	span := testsize.Pick(testsize.Raced(10*time.Second, time.Minute), 10*time.Minute)
	for name, disk := range disks {
		for use, prepare := range map[string]func(*idleCluster){"free": func(*idleCluster) {}, "held": (*idleCluster).occupy} {
			t.Run(name+", "+use, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := openIdle(t, disk)
					prepare(c)
					time.Sleep(testsize.Raced(10*time.Second, time.Minute)) // what came before is told everywhere
					c.watch(span)
				})
			})
		}
	}
}

// idleCluster is three members whose writes and frames are counted.
type idleCluster struct {
	t      *testing.T
	dir    string
	nodes  []*raftlock.Node
	writes atomic.Int64
	frames atomic.Int64
}

func openIdle(t *testing.T, disk func(*testing.T, string) raftlock.Storage) *idleCluster {
	c := &idleCluster{t: t, dir: t.TempDir()}
	network, names := memnet.New(), map[string]string{"n1": "n1", "n2": "n2", "n3": "n3"}
	for name := range names {
		n, err := raftlock.Open(raftlock.Config{
			Name: name, InitialCluster: names, Logger: slog.New(slog.DiscardHandler),
			Storage:   countingDisk{disk(t, filepath.Join(c.dir, name)), &c.writes},
			Transport: countingTransport{network.Transport(name), &c.frames},
		})
		if err != nil {
			t.Fatal(err)
		}
		c.nodes = append(c.nodes, n)
		t.Cleanup(func() {
			if err := n.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	for _, n := range c.nodes {
		<-n.Ready()
	}
	return c
}

// occupy takes locks at all members, for a day, and waits for each of them from
// everywhere.
func (c *idleCluster) occupy() {
	ctx, cancel := context.WithCancel(context.Background())
	gone := make(chan struct{})
	c.t.Cleanup(func() {
		cancel()
		for range len(c.nodes) * len(c.nodes) {
			<-gone
		}
	})
	for i, n := range c.nodes {
		lock := fmt.Sprint("lock", i)
		if _, err := n.Client().Acquire(ctx, &client.AcquireRequest{LockID: lock, ClientID: "holder", TTL: 24 * time.Hour}); err != nil {
			c.t.Fatal(err)
		}
		for j, at := range c.nodes {
			go func() {
				_, _ = at.Client().Acquire(ctx, &client.AcquireRequest{LockID: lock, ClientID: fmt.Sprint("waiter", j), Wait: true, WaitTimeout: 24 * time.Hour})
				gone <- struct{}{}
			}()
		}
	}
	synctest.Wait()
}

// watch lets time pass, in which nobody asks for anything.
func (c *idleCluster) watch(span time.Duration) {
	// Five beats in ten ticks of 50 ms, each to two members and answered.
	const beat, perBeat = 100 * time.Millisecond, 4
	c.t.Helper()
	index, files := c.index(), c.files()
	c.writes.Store(0)
	c.frames.Store(0)
	time.Sleep(span)
	synctest.Wait()
	if got, want := c.frames.Load(), perBeat*int64(span/beat); got < want-perBeat || got > want+perBeat {
		c.t.Errorf("%d frames in %v, want %d", got, span, want)
	}
	if n := c.writes.Load(); n > 0 {
		c.t.Errorf("%d writes in %v", n, span)
	}
	if now := c.index(); now != index {
		c.t.Errorf("the log grew from %d to %d in %v", index, now, span)
	}
	if now := c.files(); now != files {
		c.t.Errorf("the files changed in %v:\n%s\n%s", span, files, now)
	}
}

// index is that of the last entry, which all members have applied.
func (c *idleCluster) index() (last uint64) {
	c.t.Helper()
	for _, n := range c.nodes {
		index, _, err := n.StateHash(context.Background())
		if err != nil {
			c.t.Fatal(err)
		}
		if last != 0 && index != last {
			c.t.Errorf("members of an idle cluster have applied %d and %d", last, index)
		}
		last = index
	}
	return last
}

// files is what lies in the data directories: name, size and a hash of each.
func (c *idleCluster) files() (all string) {
	c.t.Helper()
	err := filepath.WalkDir(c.dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		all += fmt.Sprintf("%s %d %x\n", path, len(b), sha256.Sum256(b))
		return err
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return all
}

// countingDisk counts what makes the log longer or rewrites its state.
type countingDisk struct {
	raftlock.Storage
	writes *atomic.Int64
}

func (d countingDisk) Append(hard *raftpb.HardState, entries []*raftpb.Entry) error {
	d.writes.Add(1)
	return d.Storage.Append(hard, entries)
}

func (d countingDisk) SaveSnapshot(meta *raftpb.SnapshotMetadata) error {
	d.writes.Add(1)
	return d.Storage.SaveSnapshot(meta)
}

// countingTransport counts what is sent.
type countingTransport struct {
	raftlock.Transport
	frames *atomic.Int64
}

func (t countingTransport) Dial(ctx context.Context, addr string) (raftlock.PeerStream, error) {
	stream, err := t.Transport.Dial(ctx, addr)
	return countingStream{stream, t.frames}, err
}

func (t countingTransport) Serve(accept func(raftlock.PeerStream)) error {
	return t.Transport.Serve(func(s raftlock.PeerStream) { accept(countingStream{s, t.frames}) })
}

type countingStream struct {
	raftlock.PeerStream
	frames *atomic.Int64
}

func (s countingStream) Send(frame []byte) error {
	s.frames.Add(1)
	return s.PeerStream.Send(frame)
}

// openServing starts a member on an empty disk. It tells its peers that it serves clients at serves.
func openServing(t *testing.T, name, serves string, addresses map[string]string, wire raftlock.Transport) *raftlock.Node {
	t.Helper()
	n, err := raftlock.Open(raftlock.Config{
		Name: name, InitialCluster: addresses, ClientAddress: serves,
		Storage: raftlock.NewMemoryStorage(), Transport: wire, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// clientAddressAt is where a member says that another one serves clients.
func clientAddressAt(t *testing.T, asked *raftlock.Node, name string) string {
	t.Helper()
	members, err := asked.Members(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range members {
		if m.Name == name {
			return m.ClientAddress
		}
	}
	t.Fatalf("%s is not among %+v", name, members)
	return ""
}

// Another cluster has an n1 too, and adds an n4 with the address of ours. Our n4 cannot tell
// the two clusters apart until it has joined.
func TestNewMemberKeepsNoClientAddressOfAnotherCluster(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTrio(t)
		other := openServing(t, "n1", "other:7001", map[string]string{"n1": "other"}, c.network.Transport("other"))
		<-other.Ready()
		if err := other.AddMember(t.Context(), "n4", "n4"); err != nil {
			t.Fatal(err)
		}
		if err := c.nodes["n1"].Close(); err != nil {
			t.Fatal(err)
		}
		addresses := inMemory()
		addresses["n4"] = "n4"
		n4 := openServing(t, "n4", "", addresses, c.network.Transport("n4"))
		<-time.After(3 * time.Second) // the other cluster dials it
		if err := c.nodes["n2"].AddMember(t.Context(), "n4", "n4"); err != nil {
			t.Fatal(err)
		}
		<-n4.Ready()
		if got := clientAddressAt(t, n4, "n1"); got != "" {
			t.Errorf("n4 says that n1 serves clients at %q", got)
		}
	})
}

// lateAnswer is a transport that keeps back the answer to one hello.
type lateAnswer struct {
	raftlock.Transport
	next chan chan struct{} // the next stream takes one, and sends when that is closed
}

func (l *lateAnswer) Serve(accept func(raftlock.PeerStream)) error {
	return l.Transport.Serve(func(s raftlock.PeerStream) {
		select {
		case until := <-l.next:
			accept(heldStream{s, until})
		default:
			accept(s)
		}
	})
}

type heldStream struct {
	raftlock.PeerStream
	until chan struct{}
}

func (s heldStream) Send(frame []byte) error {
	<-s.until
	return s.PeerStream.Send(frame)
}

// n1 accepts the hello of n3, and n3 is replaced before the answer has left.
func TestMemberThatIsReplacedInItsHandshakeIsNotItsSuccessor(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		network, until := memnet.New(), make(chan struct{})
		late, old := &lateAnswer{network.Transport("n1"), make(chan chan struct{}, 1)}, &wiretap{Transport: network.Transport("n3")}
		n1 := openServing(t, "n1", "", inMemory(), late)
		openServing(t, "n2", "", inMemory(), network.Transport("n2"))
		n3 := openServing(t, "n3", "old:7001", inMemory(), old)
		<-n3.Ready()
		<-time.After(time.Second) // all streams come up
		if err := n3.Close(); err != nil {
			t.Fatal(err)
		}
		<-time.After(2 * time.Second) // the others have a leader

		late.next <- until
		wire := network.Transport("old")
		defer func() { _ = wire.Close() }()
		stream, err := wire.Dial(t.Context(), "n1")
		if err != nil {
			t.Fatal(err)
		}
		hello, _ := old.hellos.Load(purpose{Target: "n1", Calls: true})
		if err := stream.Send(hello.([]byte)); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Millisecond)
		if err := n1.ReplaceMember(t.Context(), "n3"); err != nil {
			t.Error(err)
		}
		<-openServing(t, "n3", "new:7001", inMemory(), network.Transport("n3")).Ready()
		<-time.After(time.Second)
		close(until)

		if _, err := stream.Recv(); err != nil {
			t.Fatalf("no answer: %v", err)
		}
		open := time.AfterFunc(time.Minute, func() { _ = stream.Close() })
		if _, _ = stream.Recv(); !open.Stop() {
			t.Error("n1 still takes calls from the old n3")
		}
		if got := clientAddressAt(t, n1, "n3"); got != "new:7001" {
			t.Errorf("n1 says that n3 serves clients at %q", got)
		}
	})
}

// The address that our n4 has for n1 is outdated. Now the n1 of another cluster is there, and
// waits for its first start. Our n4 asks it before it joins.
func TestNewMemberKeepsNoClientAddressThatAnotherClusterAnswers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTrio(t)
		if err := c.nodes["n1"].AddMember(t.Context(), "n4", "n4"); err != nil {
			t.Fatal(err)
		}
		if err := c.nodes["n1"].Close(); err != nil {
			t.Fatal(err)
		}
		theirs := map[string]string{"n1": "n1", "n2": "other2", "n3": "other3", "n4": "other4"}
		openServing(t, "n1", "other:7001", theirs, c.network.Transport("n1"))
		addresses := inMemory()
		addresses["n4"] = "n4"
		n4 := openServing(t, "n4", "", addresses, c.network.Transport("n4"))
		<-n4.Ready()
		if got := clientAddressAt(t, n4, "n1"); got != "" {
			t.Errorf("n4 says that n1 serves clients at %q", got)
		}
	})
}
