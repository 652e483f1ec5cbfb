package peers_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

const chunkSize = 256 << 10

// breaker breaks the first snapshot that comes to a member, once.
type breaker struct {
	// at picks the chunk in whose place the stream breaks, from 1 on; the one
	// behind the last is the receiver's answer.
	at func(chunks int) int

	mu     sync.Mutex
	armed  bool
	came   []int // how many chunks each transfer had
	broken chan struct{}
}

var errBroken = errors.New("the stream was broken by the test")

// due reports whether it is time to break, and if so does not again.
func (b *breaker) due(chunk, chunks int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.armed || chunk != b.at(chunks) {
		return false
	}
	b.armed = false
	close(b.broken)
	return true
}

func (b *breaker) transfers() []int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return append([]int(nil), b.came...)
}

// breakingTransport hands the snapshots that come to a breaker.
type breakingTransport struct {
	raftlock.Transport
	breaker *breaker
}

func (t breakingTransport) Serve(accept func(raftlock.PeerStream)) error {
	return t.Transport.Serve(func(s raftlock.PeerStream) { accept(&breakingStream{PeerStream: s, breaker: t.breaker}) })
}

// breakingStream is the receiver's end. Frames come in this order: a hello, an
// offer, chunks; and go: a hello, an answer for each chunk, the last answer.
type breakingStream struct {
	raftlock.PeerStream
	breaker  *breaker
	snapshot bool
	in, out  int
	chunks   int
}

func (s *breakingStream) Recv() ([]byte, error) {
	if s.snapshot && s.in >= 2 && s.in-1 <= s.chunks && s.breaker.due(s.in-1, s.chunks) {
		return nil, errors.Join(errBroken, s.Close())
	}
	frame, err := s.PeerStream.Recv()
	if err != nil {
		return frame, err
	}
	s.in++
	switch {
	case s.in == 1:
		s.snapshot = bytes.Contains(frame, []byte(`"snapshot":true`))
	case s.in == 2 && s.snapshot:
		size, n := protowire.ConsumeVarint(frame[1:]) // behind the tag of field 1
		if n < 0 {
			return nil, errors.New("the offer does not begin with its size")
		}
		s.chunks = (int(size) + chunkSize - 1) / chunkSize
		s.breaker.mu.Lock()
		s.breaker.came = append(s.breaker.came, s.chunks)
		s.breaker.mu.Unlock()
	}
	return frame, nil
}

func (s *breakingStream) Send(frame []byte) error {
	if s.snapshot && s.chunks > 0 && s.out == s.chunks+1 && s.breaker.due(s.chunks+1, s.chunks) {
		return errors.Join(errBroken, s.Close())
	}
	s.out++
	return s.PeerStream.Send(frame)
}

// A transfer that breaks leaves nothing behind on the receiver's disk, wherever it
// breaks, and the next one gives it the leader's table.
func TestSnapshotTransferBreaksAtAnyChunk(t *testing.T) {
	testsize.FullOnly(t)
	for name, at := range map[string]func(chunks int) int{
		"at the first chunk":       func(int) int { return 1 },
		"in the middle":            func(chunks int) int { return (chunks + 1) / 2 },
		"at the last chunk":        func(chunks int) int { return chunks },
		"behind it, at the answer": func(chunks int) int { return chunks + 1 },
	} {
		t.Run(name, func(t *testing.T) { inBubble(t, func(t *testing.T) { breakTransfer(t, at) }) })
	}
}

func inBubble(t *testing.T, test func(t *testing.T)) { synctest.Test(t, test) }

func breakTransfer(t *testing.T, at func(chunks int) int) {
	dir, network := t.TempDir(), memnet.New()
	names := map[string]string{"n1": "n1", "n2": "n2", "n3": "n3"}
	nodes, breakers := map[string]*raftlock.Node{}, map[string]*breaker{}
	for name := range names {
		disk, err := walstore.Open(walstore.Config{Dir: filepath.Join(dir, name)})
		if err != nil {
			t.Fatal(err)
		}
		breakers[name] = &breaker{at: at, broken: make(chan struct{})}
		n, err := raftlock.Open(raftlock.Config{
			Name: name, InitialCluster: names, Logger: slog.New(slog.DiscardHandler), Storage: disk,
			Transport: breakingTransport{network.Transport(name), breakers[name]},
			Snapshots: raftlock.Snapshots{MinLogBytes: 1 << 10, KeepLogBytes: 1 << 10},
		})
		if err != nil {
			t.Fatal(err)
		}
		nodes[name] = n
		t.Cleanup(func() {
			if err := n.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	leader, behind := "", ""
	for _, n := range nodes {
		<-n.Ready()
	}
	for leader == "" {
		leader, _ = nodes["n1"].Leader()
		time.Sleep(10 * time.Millisecond)
	}
	for name := range names {
		if name != leader {
			behind = name
		}
	}
	network.Isolate(behind)
	fill(t, nodes[leader].Client())
	b := breakers[behind]
	b.mu.Lock()
	b.armed = true
	b.mu.Unlock()
	network.Rejoin(behind)
	<-b.broken
	synctest.Wait()
	if left := unfinished(t, filepath.Join(dir, behind, "snapshots")); left != "" {
		t.Errorf("left behind where it broke: %s", left)
	}
	hash := func(name string) (uint64, uint64) {
		index, hash, err := nodes[name].StateHash(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return index, hash
	}
	deadline := time.Now().Add(5 * time.Minute)
	for {
		index, want := hash(leader)
		got, is := hash(behind)
		if got == index {
			if is != want {
				t.Errorf("the tables at %d differ: %x and %x", index, is, want)
			}
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("it has applied %d of %d", got, index)
		}
		time.Sleep(50 * time.Millisecond)
	}
	came := b.transfers()
	if came[0] < 3 || at(came[0]) <= came[0] && len(came) < 2 {
		t.Errorf("transfers of so many chunks have begun: %d", came)
	}
	if left := unfinished(t, filepath.Join(dir, behind, "snapshots")); left != "" {
		t.Errorf("left behind in the end: %s", left)
	}
}

// fill takes locks with as much metadata as they may have, some 5 MB.
func fill(t *testing.T, cl client.Client) {
	t.Helper()
	metadata := map[string]string{}
	for i := range 32 {
		metadata[fmt.Sprint("key", i)] = strings.Repeat("x", 256)
	}
	var work sync.WaitGroup
	for i := range 600 {
		work.Go(func() {
			_, err := cl.Acquire(context.Background(), &client.AcquireRequest{
				LockID: fmt.Sprint("lock", i), ClientID: "me", TTL: time.Hour, Metadata: metadata,
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	work.Wait()
}

// unfinished are the files of a directory that are not complete.
func unfinished(t *testing.T, dir string) (names string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".tmp") {
			names += path + "\n"
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// stuckLog is a disk whose log hangs when it installs a snapshot. Other files still work.
type stuckLog struct {
	*raftlock.MemoryStorage
	mended chan struct{}
	files  atomic.Int32 // snapshots that were begun
	early  atomic.Bool  // appends hang, too
}

func (d *stuckLog) Append(hard *raftpb.HardState, entries []*raftpb.Entry) error {
	if d.early.Load() {
		<-d.mended
	}
	return d.MemoryStorage.Append(hard, entries)
}

func (d *stuckLog) CreateSnapshot(meta *raftpb.SnapshotMetadata) (raftlock.SnapshotSink, error) {
	d.files.Add(1)
	return d.MemoryStorage.CreateSnapshot(meta)
}

func (d *stuckLog) InstallSnapshot(meta *raftpb.SnapshotMetadata, hard *raftpb.HardState) error {
	<-d.mended
	return d.MemoryStorage.InstallSnapshot(meta, hard)
}

// stuckFollower is a cluster in which one follower has got a snapshot, and cannot install it.
type stuckFollower struct {
	network        *memnet.Network
	leader, behind *raftlock.Node
	name, third    string    // of behind, and of the other follower
	disk           *stuckLog // of behind
}

// newStuckFollower returns after the leader has written for so many rounds of 3 s.
// With early, the log hangs long before the snapshot comes.
func newStuckFollower(t *testing.T, rounds int, early bool) *stuckFollower {
	network, mended := memnet.New(), make(chan struct{})
	names := map[string]string{"n1": "n1", "n2": "n2", "n3": "n3"}
	nodes, disks := map[string]*raftlock.Node{}, map[string]*stuckLog{}
	for name := range names {
		disks[name] = &stuckLog{MemoryStorage: raftlock.NewMemoryStorage(), mended: mended}
		n, err := raftlock.Open(raftlock.Config{
			Name: name, InitialCluster: names, Logger: slog.New(slog.DiscardHandler), Storage: disks[name],
			Transport: network.Transport(name), Snapshots: raftlock.Snapshots{MinLogBytes: 1 << 10, KeepLogBytes: 1 << 10},
		})
		if err != nil {
			t.Fatal(err)
		}
		nodes[name] = n
		t.Cleanup(func() { _ = n.Close() })
	}
	for _, n := range nodes {
		<-n.Ready()
	}
	leader, _ := nodes["n1"].Leader()
	next := map[string]string{"n1": "n2", "n2": "n3", "n3": "n1"}
	behind := next[leader]
	write := func() {
		for i := range 50 {
			req := &client.AcquireRequest{LockID: fmt.Sprint("lock", i%2), ClientID: "me", TTL: time.Hour}
			if _, err := nodes[leader].Client().Acquire(t.Context(), req); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(3 * time.Second)
	}
	if disks[behind].early.Store(early); early {
		write()
		time.Sleep(5 * time.Minute)
	}
	network.Isolate(behind)
	write()
	network.Rejoin(behind)
	for range rounds {
		write()
	}
	return &stuckFollower{network, nodes[leader], nodes[behind], behind, next[behind], disks[behind]}
}

// A snapshot stays on disk, and in memory as a whole table, until it is installed. A member
// whose log hangs must not collect one for each snapshot that its leader takes.
func TestSnapshotsDoNotPileUpWhileTheLogHangs(t *testing.T) {
	t.Run("in a snapshot", func(t *testing.T) { testSnapshotPile(t, false) })
	t.Run("for so long that the member drops messages", func(t *testing.T) { testSnapshotPile(t, true) })
}

func testSnapshotPile(t *testing.T, early bool) {
	inBubble(t, func(t *testing.T) {
		c := newStuckFollower(t, 10, early)
		if got := c.disk.files.Load(); got > 1 || got == 0 && !early {
			t.Errorf("%d snapshots wait to be installed", got)
		}

		close(c.disk.mended)
		time.Sleep(testsize.Raced(20*time.Second, 2*time.Minute))
		index, want, _ := c.leader.StateHash(t.Context())
		if at, got, err := c.behind.StateHash(t.Context()); err != nil || at != index || got != want {
			t.Errorf("it has the table %x at %d, the leader %x at %d: %v", got, at, want, index, err)
		}
	})
}

// The leader pauses longer after each refused snapshot. It must not wait
// for the end of that pause when it needs the follower for a majority.
func TestFollowerGoesOnAsSoonAsItsLogAnswersAgain(t *testing.T) {
	for _, early := range []bool{false, true} {
		inBubble(t, func(t *testing.T) {
			c := newStuckFollower(t, testsize.Raced(5, 25), early)
			close(c.disk.mended)
			time.Sleep(2 * time.Second)
			c.network.Isolate(c.third)
			req := &client.AcquireRequest{LockID: "next", ClientID: "me", TTL: time.Hour}
			if _, err := c.leader.Client().Acquire(t.Context(), req); err != nil {
				t.Errorf("two healthy members of three do not serve (early: %v): %v", early, err)
			}
		})
	}
}

// An operator restarts a follower whose log hangs. Then it sends no answer that would end
// the leader's pause.
func TestRestartedFollowerSoonGetsItsSnapshot(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newStuckFollower(t, testsize.Raced(5, 25), false)
		c.network.Isolate(c.name)
		close(c.disk.mended)
		if err := c.behind.Close(); err != nil {
			t.Fatal(err)
		}
		c.network.Rejoin(c.name)
		m := &member{name: c.name, addresses: inMemory(), disk: c.disk.Reopen(), tap: &tap{Transport: c.network.Transport(c.name)}}
		m.start(t, slog.New(slog.DiscardHandler))
		defer m.stop(t)
		time.Sleep(2 * time.Second)
		c.network.Isolate(c.third)
		time.Sleep(5 * time.Second)
		req := &client.AcquireRequest{LockID: "next", ClientID: "me", TTL: time.Hour}
		if _, err := c.leader.Client().Acquire(t.Context(), req); err != nil {
			t.Errorf("two healthy members of three do not serve: %v", err)
		}
	})
}

// swappedFile is a disk whose newest snapshot has the bytes of the one before it, from
// swap until the next snapshot.
type swappedFile struct {
	*raftlock.MemoryStorage
	mu            sync.Mutex
	older, newest uint64
	swapped       bool
	readErr       error // if set, the newest snapshot gives this instead of any bytes
}

func (d *swappedFile) swap() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.swapped = true
}

func (d *swappedFile) SaveSnapshot(meta *raftpb.SnapshotMetadata) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.older, d.newest, d.swapped = d.newest, meta.GetIndex(), false
	return d.MemoryStorage.SaveSnapshot(meta)
}

func (d *swappedFile) OpenSnapshot(index uint64) (raftlock.SnapshotFile, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.swapped && d.readErr != nil {
		file, err := d.MemoryStorage.OpenSnapshot(index)
		return unreadable{file, d.readErr}, err
	}
	if d.swapped {
		index = d.older
	}
	return d.MemoryStorage.OpenSnapshot(index)
}

type unreadable struct {
	raftlock.SnapshotFile
	err error
}

func (f unreadable) ReadAt([]byte, int64) (int, error) { return 0, f.err }

// The checksums of such a file are right, and yet no peer takes it.
func TestSnapshotWithTheBytesOfAnotherIsReplaced(t *testing.T) {
	catchUpDespiteDamage(t, nil)
}

// A Storage may say so of a snapshot that has lost a part. It is not the snapshot's end.
func TestSnapshotThatEndsBeforeItsSizeIsReplaced(t *testing.T) {
	catchUpDespiteDamage(t, io.EOF)
	catchUpDespiteDamage(t, fmt.Errorf("read block: %w", io.ErrUnexpectedEOF))
}

func catchUpDespiteDamage(t *testing.T, readErr error) {
	inBubble(t, func(t *testing.T) {
		network := memnet.New()
		names := map[string]string{"n1": "n1", "n2": "n2", "n3": "n3"}
		nodes, disks := map[string]*raftlock.Node{}, map[string]*swappedFile{}
		for name := range names {
			disks[name] = &swappedFile{MemoryStorage: raftlock.NewMemoryStorage(), readErr: readErr}
			n, err := raftlock.Open(raftlock.Config{
				Name: name, InitialCluster: names, Logger: slog.New(slog.DiscardHandler), Storage: disks[name],
				Transport: network.Transport(name), Snapshots: raftlock.Snapshots{MinLogBytes: 4 << 10, KeepLogBytes: 1 << 10},
			})
			if err != nil {
				t.Fatal(err)
			}
			nodes[name] = n
			defer n.Close()
		}
		for _, n := range nodes {
			<-n.Ready()
		}
		leader, _ := nodes["n1"].Leader()
		behind := map[string]string{"n1": "n2", "n2": "n3", "n3": "n1"}[leader]
		network.Isolate(behind)
		for i := range 100 {
			req := &client.AcquireRequest{LockID: fmt.Sprint("lock", i%2), ClientID: "me", TTL: time.Hour}
			if _, err := nodes[leader].Client().Acquire(t.Context(), req); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(3 * time.Second)
		disks[leader].swap()
		network.Rejoin(behind)

		time.Sleep(30 * time.Second)
		index, want, _ := nodes[leader].StateHash(t.Context())
		if at, got, err := nodes[behind].StateHash(t.Context()); err != nil || at != index || got != want {
			t.Errorf("it has the table %x at %d, the leader %x at %d: %v", got, at, want, index, err)
		}
	})
}
