package embed_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/testutil/testfiles"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// A relative DataDir stays where it was at the start. The working directory is a link
// here, so ".." is the parent of its target.
func TestHostChangesItsWorkingDirectory(t *testing.T) {
	root := t.TempDir()
	target, link := filepath.Join(root, "releases", "1"), filepath.Join(root, "current")
	dir := filepath.Join(root, "releases", "data")
	if err := errors.Join(os.MkdirAll(target, 0o700), os.Mkdir(dir, 0o700), os.Symlink(target, link)); err != nil {
		t.Fatal(err)
	}
	t.Chdir(link)
	log := &logBook{}
	m := openMember(t, aloneConfig("../data", log))
	awaitReady(t, "n1", m)

	t.Chdir(t.TempDir())
	lock := strings.Repeat("x", 200)
	for range 20 { // enough for a snapshot
		release(t, m, lock, "c", acquire(t, m, lock, "c"))
	}
	eventually(t, "a snapshot is tried", func() bool { return log.says("snapshot taken") || log.says("failed to write a snapshot") })
	if files, _ := filepath.Glob(filepath.Join(dir, "snapshots", "*.snap")); len(files) == 0 {
		t.Errorf("no snapshot is in %s: %s", dir, log)
	}
}

// wornDir is the directory of a member after the script: its log does not reach
// back to the beginning. Its two snapshots are named, the older first.
type wornDir struct {
	life
	snapshots [2]string
}

func wearDir(t *testing.T) wornDir {
	t.Helper()
	w := wornDir{life: runLife(t, filepath.Join(t.TempDir(), "worn"))}
	if len(w.tokens) != scriptLength {
		t.Fatalf("%d of %d steps: %s", len(w.tokens), scriptLength, w.said)
	}
	if _, err := os.Stat(filepath.Join(w.dir, "wal", "0000000000000000-0000000000000000.wal")); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("the beginning of the log: %v, want it released", err)
	}
	files, err := filepath.Glob(filepath.Join(w.dir, "snapshots", "*.snap"))
	if err != nil || len(files) < 2 {
		t.Fatalf("snapshots %v, %v, want 2", files, err)
	}
	for i := range w.snapshots { // in the order of their indexes
		if w.snapshots[i], err = filepath.Rel(w.dir, files[i]); err != nil {
			t.Fatal(err)
		}
	}
	for _, file := range files[2:] { // the member was closed before the log named it
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
	}
	return w
}

// damaged is a copy in which some files are others.
func (w *wornDir) damaged(t *testing.T, files map[string][]byte) (dir string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "d")
	if err := os.CopyFS(dir, os.DirFS(w.dir)); err != nil {
		t.Fatal(err)
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func (w *wornDir) read(t *testing.T, name string) []byte {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(w.dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// eachDamage makes the damages of a file: every length and every byte, or a
// sample of them.
func eachDamage(whole []byte, made func(what string, content []byte)) {
	stride := max(1, len(whole)/testsize.Pick(2, 12))
	if os.Getenv("RAFTLOCK_EVERY") != "" {
		stride = 1
	}
	for at := 0; at < len(whole); at += stride {
		made(fmt.Sprint("cut at ", at), whole[:at])
		flipped := slices.Clone(whole)
		flipped[at] ^= 1 << (at % 8)
		made(fmt.Sprint("flipped at ", at), flipped)
	}
	made("longer", append(slices.Clone(whole), 0))
}

// A member whose newest snapshot is damaged starts from the one before it, and
// says so: its table is what it was.
func TestDamagedSnapshotIsPassedOver(t *testing.T) {
	t.Parallel()
	w := wearDir(t)
	newest := w.snapshots[1]
	eachDamage(w.read(t, newest), func(what string, content []byte) {
		dir := w.damaged(t, map[string][]byte{newest: content})
		log := &logBook{}
		m := openMember(t, aloneConfig(dir, log))
		awaitReady(t, "n1", m)
		checkScript(t, m, w.tokens)
		if !log.says("level=ERROR", "trying the previous one", filepath.Join(dir, newest)+": offset ") ||
			!log.says("level=ERROR", "is damaged; check the disk") {
			t.Errorf("%s: the log does not say so: %s", what, log)
		}
		if err := m.Close(); err != nil {
			t.Errorf("%s: close: %v", what, err)
		}
		if t.Failed() {
			t.Fatal(what)
		}
	})
	dir := w.damaged(t, nil)
	if err := os.Remove(filepath.Join(dir, newest)); err != nil {
		t.Fatal(err)
	}
	m := openMember(t, aloneConfig(dir, &logBook{}))
	awaitReady(t, "n1", m)
	checkScript(t, m, w.tokens)
}

// With both snapshots damaged there is nothing to start from. The member is
// refused, with the file, the offset and what can be done, and nothing is changed.
func TestTwoDamagedSnapshotsAreRefused(t *testing.T) {
	t.Parallel()
	w := wearDir(t)
	older, newest := w.snapshots[0], w.snapshots[1]
	broken := w.read(t, newest)
	broken[len(broken)/2] ^= 1
	eachDamage(w.read(t, older), func(what string, content []byte) {
		dir := w.damaged(t, map[string][]byte{older: content, newest: broken})
		config := func() embed.Config { return aloneConfig(dir, &logBook{}) }
		refusesOpen(t, config, raftlock.ErrCorrupt, filepath.Join(dir, newest)+": offset ", "nothing was changed", "restore exactly what was lost")
		for name, want := range map[string][]byte{older: content, newest: broken} {
			if left, err := os.ReadFile(filepath.Join(dir, name)); err != nil || !slices.Equal(left, want) {
				t.Fatalf("%s: the file was changed: %v", what, err)
			}
		}
	})
}

// smallDisk mounts a file system in memory of size bytes for the test.
func smallDisk(t *testing.T, size int) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "disk")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprint("size=", size)); err != nil {
		t.Skipf("no file system of its own: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	return dir
}

// fill takes all the room of a disk but spare bytes, and returns how to give it back.
func fill(t *testing.T, dir string, spare int64) (remove func()) {
	t.Helper()
	ballast := filepath.Join(dir, "ballast")
	f, err := os.Create(ballast)
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the disk is filled", func() bool {
		var fs syscall.Statfs_t
		if err := syscall.Statfs(dir, &fs); err != nil {
			t.Fatal(err)
		}
		err := syscall.Fallocate(int(f.Fd()), 0, 0, int64(fs.Bavail)*int64(fs.Bsize)-spare)
		if err != nil && !errors.Is(err, syscall.ENOSPC) { // a snapshot may take room after it was measured
			t.Fatal(err)
		}
		return err == nil
	})
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := os.Remove(ballast); err != nil {
			t.Fatal(err)
		}
	}
}

// A full disk ends its member, which says so; the others go on; and when there
// is room it starts again and catches up.
func TestLongFullDisk(t *testing.T) {
	testsize.LongOnly(t)
	if testing.Short() {
		t.Skip("short")
	}
	t.Parallel()
	disk := smallDisk(t, 200<<20)
	s := newSite(t, "n1", "n2", "n3")
	s.adjust = func(cfg *embed.Config) {
		if cfg.Name == "n3" {
			cfg.DataDir = filepath.Join(disk, "n3")
		}
	}
	members := s.start("n1", "n2", "n3")
	kept := acquire(t, members["n1"], "kept", "me")
	makeRoom := fill(t, disk, 64<<10)
	full := members["n3"]
	writeUntil(t, members["n1"], full.Done())
	if err := full.Err(); !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "restart the member") {
		t.Errorf("the member ended with %v", err)
	}
	t.Log(full.Err())
	acquire(t, members["n2"], "after", "me")
	if err := full.Close(); err != nil {
		t.Logf("closed with %v", err) // what ended it is in Err
	}

	makeRoom()
	members["n3"] = s.open("n3")
	awaitReady(t, "n3", members["n3"])
	for name, m := range members {
		if info := lockInfo(t, m, "kept"); info.Version != kept || info.OwnerID != "me" {
			t.Errorf("%s says %+v", name, info)
		}
		if info := lockInfo(t, m, "after"); info.OwnerID != "me" {
			t.Errorf("%s says %+v", name, info)
		}
	}
}

func TestLogWarnsOfADiskWithoutRoomForTheNextSegment(t *testing.T) {
	t.Parallel()
	disk := smallDisk(t, int(testsize.Segment()*3/2))
	s := newSite(t, "n1")
	s.adjust = func(cfg *embed.Config) { cfg.DataDir = filepath.Join(disk, "n1") }
	s.open("n1") // it may end soon
	eventually(t, "the log warns", func() bool {
		return s.log.says("level=ERROR", "no space left on device", "free disk space, or this member will fail")
	})
}

func TestLongMemberOutlivesADiskThatWasFull(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	disk, log := smallDisk(t, 200<<20), &logBook{}
	cfg := aloneConfig(filepath.Join(disk, "n1"), log)
	cfg.Snapshots = raftlock.Snapshots{MinLogBytes: 64 << 20} // earlier ones would make room
	m := openMember(t, cfg)
	awaitReady(t, "n1", m)
	kept := acquire(t, m, "kept", "me")
	large := map[string]string{}
	for i := range 32 {
		large[fmt.Sprint(i)] = strings.Repeat("v", 256)
	}
	writeUpTo := func(segment int) {
		for !log.says("created a new WAL segment", fmt.Sprintf("%016x-", segment)) {
			if err := client.Do(t.Context(), m.Client(), "job", func(context.Context, int64) error { return nil }, client.WithMetadata(large)); err != nil {
				t.Fatal(err, m.Err())
			}
		}
	}
	makeRoom := fill(t, disk, testsize.Segment()/2)
	writeUpTo(1)
	eventually(t, "the log warns", func() bool { return log.says("failed to preallocate") && log.says("the disk is almost full") })
	makeRoom()
	writeUpTo(2)
	if info := lockInfo(t, m, "kept"); info.Version != kept {
		t.Errorf("the lock is now %+v", info)
	}
}

// useUpDescriptors writes until the member waits for a descriptor. The last call's outcome comes later.
func useUpDescriptors(t *testing.T) (m *embed.Member, relieve func(), outcome <-chan error) {
	walstore.UseSegmentSize(64 << 10)
	t.Cleanup(func() { walstore.UseSegmentSize(testsize.Segment()) })
	log, ended := &logBook{}, make(chan error, 1)
	m = openMember(t, aloneConfig(t.TempDir(), log))
	awaitReady(t, "n1", m)
	relieve = testfiles.Exhaust(t)
	waits := func() bool { return log.says("out of file descriptors", "ulimit -n") }
	go func() {
		var err error
		for metadata := client.WithMetadata(map[string]string{"k": strings.Repeat("v", 256)}); err == nil && !waits(); {
			err = client.Do(t.Context(), m.Client(), "job", func(context.Context, int64) error { return nil }, metadata)
		}
		ended <- err
	}()
	eventually(t, "the member waits", func() bool { return waits() || isClosed(m.Done()) })
	return m, relieve, ended
}

func TestMemberOutlastsALackOfDescriptors(t *testing.T) {
	m, relieve, outcome := useUpDescriptors(t)
	relieve()
	if err := <-outcome; err != nil {
		t.Fatal(err, m.Err())
	}
	acquire(t, m, "afterwards", "me")
}

func TestCloseDoesNotWaitForDescriptors(t *testing.T) {
	m, _, _ := useUpDescriptors(t)
	_ = m.Close() // it may name the lack
	eventually(t, "the member ends", func() bool { return isClosed(m.Done()) })
}

// The settings ask for more log than the volume has room for.
func TestLongFillingVolumeCausesEarlierSnapshots(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	log := &logBook{}
	cfg := aloneConfig(filepath.Join(smallDisk(t, 64<<20), "n1"), log)
	cfg.Snapshots = raftlock.Snapshots{MinLogBytes: 1 << 30}
	m := openMember(t, cfg)
	awaitReady(t, "n1", m)
	for range 128 << 20 / (8 << 10) { // the metadata alone is twice the volume
		release(t, m, "filler", "c", holdHeavy(t, m, "filler").Version)
	}
}

// writeUntil fills the members' logs until stop is closed.
func writeUntil(t *testing.T, m *embed.Member, stop <-chan struct{}) {
	t.Helper()
	heavy := map[string]string{}
	for i := range 32 {
		heavy[fmt.Sprint("key", i)] = strings.Repeat("v", 256)
	}
	var writers sync.WaitGroup
	for w := range 16 {
		writers.Go(func() {
			c := m.Client()
			for n := 0; n < 1000 && !isClosed(stop); n++ {
				req := &client.AcquireRequest{LockID: fmt.Sprint("heavy", w), ClientID: "writer", RequestID: fmt.Sprint(n), Metadata: heavy}
				got, err := c.Acquire(t.Context(), req)
				if err == nil {
					_, err = c.Release(t.Context(), &client.ReleaseRequest{LockID: req.LockID, ClientID: "writer", Version: got.Lock.Version})
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	writers.Wait()
	if !isClosed(stop) {
		t.Fatal("the disk was not filled")
	}
}

const (
	// heavyLocks with the most metadata that is allowed make a snapshot of about
	// 800 KB.
	heavyLocks = 100
	// noRoom is too little for that.
	noRoom = 200 << 10
)

// holdHeavy takes a lock with much metadata.
func holdHeavy(t *testing.T, m *embed.Member, lock string) *client.Lock {
	t.Helper()
	heavy := map[string]string{}
	for i := range 32 {
		heavy[fmt.Sprint("key", i)] = strings.Repeat("v", 256)
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	got, err := m.Client().Acquire(ctx, &client.AcquireRequest{LockID: lock, ClientID: "c", TTL: longTTL, Metadata: heavy})
	if err != nil {
		t.Fatal(err)
	}
	return got.Lock
}

// fillLog takes and gives back a lock until holds does.
func fillLog(t *testing.T, m *embed.Member, what string, holds func() bool) {
	t.Helper()
	eventually(t, what, func() bool {
		for range 10 {
			release(t, m, "filler", "c", holdHeavy(t, m, "filler").Version)
		}
		return holds()
	})
}

// unfinished are the snapshots in a data directory that are being written.
func unfinished(t *testing.T, dir string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "snapshots", "*.tmp"))
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// A disk that has no room for a snapshot, but for the log: the snapshot is given
// up without a trace, the member serves on, and takes one when there is room.
func TestLongNoRoomForASnapshot(t *testing.T) {
	testsize.LongOnly(t)
	if testing.Short() {
		t.Skip("short")
	}
	t.Parallel()
	disk := smallDisk(t, 100<<20)
	s := newSite(t, "n1")
	dir := filepath.Join(disk, "n1")
	s.adjust = func(cfg *embed.Config) {
		cfg.DataDir, cfg.Snapshots = dir, raftlock.Snapshots{MinLogBytes: 64 << 10, KeepLogBytes: 64 << 10}
	}
	m := s.start("n1")["n1"]
	for i := range heavyLocks {
		holdHeavy(t, m, fmt.Sprint("heavy-", i))
	}
	fillLog(t, m, "a snapshot", func() bool { return s.log.says("snapshot taken") })
	makeRoom := fill(t, disk, noRoom)
	fillLog(t, m, "a snapshot that is given up", func() bool {
		return s.log.says("level=ERROR", "failed to write a snapshot", "no space left on device")
	})
	if left := unfinished(t, dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	for range 5 * heavyLocks { // the full disk alone may have made it due, and it must stay so with room
		release(t, m, "filler", "c", holdHeavy(t, m, "filler").Version)
	}
	token := acquire(t, m, "without room", "c")
	before := snapshotOf(t, m)
	makeRoom()
	eventually(t, "a snapshot, when there is room", func() bool { return snapshotOf(t, m) > before })
	if isClosed(m.Done()) {
		t.Errorf("the member has ended: %v", m.Err())
	}
	if err := m.Close(); err != nil {
		t.Errorf("close: %v", err)
	}
	m = s.start("n1")["n1"]
	for _, lock := range []string{"heavy-0", "heavy-99", "without room"} {
		if info := lockInfo(t, m, lock); info.OwnerID != "c" || lock == "without room" && info.Version != token {
			t.Errorf("%s after a restart: %+v", lock, info)
		}
	}
}

// snapshotOf is the index of a member's newest snapshot.
func snapshotOf(t *testing.T, m *embed.Member) uint64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	status, err := m.Client().GetStatus(ctx, &client.GetStatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return status.RaftStatus.SnapshotIndex
}

// A follower that lacks too much of the log has no room for the leader's snapshot.
// It is offered again and again, but not at once; the follower lives on, and
// catches up when there is room.
func TestLongNoRoomForALeadersSnapshot(t *testing.T) {
	testsize.LongOnly(t)
	if testing.Short() {
		t.Skip("short")
	}
	t.Parallel()
	disk := smallDisk(t, 100<<20)
	dir := filepath.Join(disk, "n3")
	const ticks = 20 // an election takes them
	w := newWired(t, func(cfg *embed.Config) {
		cfg.ElectionTicks, cfg.Snapshots = ticks, raftlock.Snapshots{MinLogBytes: 64 << 10, KeepLogBytes: 64 << 10}
		if cfg.Name == "n3" {
			cfg.DataDir = dir
		}
	})
	kept := acquire(t, w.members["n1"], "kept", "me")
	behind := w.members["n3"]
	for way, wire := range w.wires {
		if strings.Contains(way, "n3") {
			wire.cut()
		}
	}
	for i := range heavyLocks {
		holdHeavy(t, w.members["n1"], fmt.Sprint("heavy-", i))
	}
	before := max(snapshotOf(t, w.members["n1"]), snapshotOf(t, w.members["n2"]))
	fillLog(t, w.members["n1"], "newer snapshots", func() bool {
		return snapshotOf(t, w.members["n1"]) > before && snapshotOf(t, w.members["n2"]) > before
	})
	makeRoom := fill(t, disk, noRoom)
	begun := time.Now()
	for _, wire := range w.wires {
		wire.mend()
	}
	eventually(t, "some refusals", func() bool { return refusals(w.log) >= 3 }) // each pause is twice as long
	pause := 2 * ticks * tick                                                   // from the end of an offer to the next
	if tries, most := refusals(w.log), 2+int(time.Since(begun)/pause); tries > most {
		t.Errorf("%d offers in %v, want at most %d", tries, time.Since(begun), most)
	}
	if isClosed(behind.Done()) {
		t.Fatalf("the member has ended: %v", behind.Err())
	}
	makeRoom()
	token := acquire(t, w.members["n1"], "after", "me")
	eventually(t, "the member has caught up", func() bool { return snapshotOf(t, behind) >= before })
	if info := lockInfo(t, behind, "kept"); info.OwnerID != "me" || info.Version != kept {
		t.Errorf("n3 says %+v", info)
	}
	if info := lockInfo(t, behind, "after"); info.OwnerID != "me" || info.Version != token {
		t.Errorf("n3 says %+v", info)
	}
	if left := unfinished(t, dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// refusals counts how often a sender has logged that its snapshot found no room.
func refusals(log *logBook) (n int) {
	for line := range strings.Lines(log.String()) {
		if strings.Contains(line, "failed to send a snapshot") && strings.Contains(line, "no space left on device") {
			n++
		}
	}
	return n
}

// What fails a system call, or kills at one, does so to a whole process: the test
// runs itself again as a member.
const (
	childDirEnv   = "RAFTLOCK_EMBED_DIR"
	childCountEnv = "RAFTLOCK_EMBED_COUNT" // a file of scriptLength+1 numbers
)

// onlyTraced makes strace stop a process only at the system calls that it traces.
// Otherwise it stops at every call of the Go runtime too.
const onlyTraced = "--seccomp-bpf"

func init() {
	if dir := os.Getenv(childDirEnv); dir != "" {
		os.Exit(live(dir, os.Getenv(childCountEnv)))
	}
}

// live goes through the script until a step fails, and writes what was
// acknowledged to a mapped file: that takes no system call, so that it can be
// killed in any of them and makes none of those that are to fail.
func live(dir, path string) int {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return 3
	}
	count, err := syscall.Mmap(int(file.Fd()), 0, 8*(scriptLength+1), syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		return 3
	}
	walstore.UseSegmentSize(4 << 10) // one or more for each snapshot
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	hung := time.AfterFunc(patience, cancel) // for each step: a busy machine is slow, but does not hang
	m, err := embed.Start(ctx, aloneConfig(dir, &logBook{}))
	if err == nil {
		err = runScript(ctx, m.Client(), func(step int, token int64) {
			hung.Reset(patience)
			binary.LittleEndian.PutUint64(count[8*step+8:], uint64(token))
			binary.LittleEndian.PutUint64(count, uint64(step)+1)
		})
		_ = m.Close() // may fail too
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	if ctx.Err() != nil {
		return 4 // something has hung
	}
	return 0
}

// life is one run of the child in an empty directory.
type life struct {
	dir    string
	tokens []int64 // of the steps that were acknowledged
	said   string
}

func runLife(t *testing.T, dir string, under ...string) life {
	t.Helper()
	count := filepath.Join(t.TempDir(), "count")
	self, err := os.Executable()
	if err == nil {
		err = os.RemoveAll(dir)
	}
	if err == nil {
		err = os.WriteFile(count, make([]byte, 8*(scriptLength+1)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	args := append(slices.Clone(under), self)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), childDirEnv+"="+dir, childCountEnv+"="+count)
	output, err := cmd.CombinedOutput()
	if code := cmd.ProcessState.ExitCode(); code > 0 && code != 128+9 {
		t.Fatalf("child: %v\n%s", err, output)
	}
	b, err := os.ReadFile(count)
	if err != nil {
		t.Fatal(err)
	}
	l := life{dir: dir, said: string(output), tokens: make([]int64, binary.LittleEndian.Uint64(b))}
	for i := range l.tokens {
		l.tokens[i] = int64(binary.LittleEndian.Uint64(b[8*i+8:]))
	}
	return l
}

// check opens the directory again, on a disk that works: all that was acknowledged
// is there.
func (l life) check(t *testing.T) {
	t.Helper()
	m := openMember(t, aloneConfig(l.dir, &logBook{}))
	awaitReady(t, "n1", m)
	checkScript(t, m, l.tokens)
	if err := m.Close(); err != nil {
		t.Errorf("close: %v", err)
	}
}

// The life of a member, from its first start over 500 lock operations with
// snapshots and a log that is cut: every write, fsync, rename and unlink fails
// once, or is where the process is killed. The next start finds what was
// acknowledged. A sample by default; all of it with RAFTLOCK_EVERY=1.
func TestLongMemberBrokenAtEverySystemCall(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	strace, err := exec.LookPath("strace")
	if err != nil {
		t.Skip("no strace")
	}
	if err := exec.Command(strace, "-o", "/dev/null", "true").Run(); err != nil {
		t.Skipf("strace does not work here: %v", err)
	}
	root, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(root, "d")
	calls, paths := recordLife(t, strace, dir)
	for _, call := range slices.Sorted(maps.Keys(calls)) {
		for _, how := range []string{"error=" + errnoOf(call), "signal=SIGKILL"} {
			t.Run(call+" "+how, func(t *testing.T) {
				stride, broken := max(1, calls[call]/3), 0
				if os.Getenv("RAFTLOCK_EVERY") != "" {
					stride = 1
				}
				for nth := 1; nth <= calls[call]; nth += stride {
					args := []string{
						strace, "-f", "-qq", "-o", "/dev/null", "-e", "trace=" + call,
						"-e", fmt.Sprintf("inject=%s:%s:when=%d", call, how, nth),
					}
					if call == "write" { // but not of what the runtime writes
						args = append(args, paths...)
					}
					if strings.HasPrefix(how, "error=") { // with onlyTraced, strace cannot inject signals
						args = append(args, onlyTraced)
					}
					l := runLife(t, dir, args...)
					if len(l.tokens) < scriptLength {
						broken++
					}
					l.check(t)
				}
				if broken == 0 {
					t.Error("nothing was broken")
				}
			})
		}
	}
}

// recordLife returns how often each system call that makes something last is made
// by the thread that makes it most often, as strace counts for each thread of its
// own; and the options that confine strace to the files that are written to.
func recordLife(t *testing.T, strace, dir string) (calls map[string]int, paths []string) {
	t.Helper()
	out := filepath.Join(t.TempDir(), "strace")
	l := runLife(t, dir, strace, onlyTraced, "-f", "-qq", "-y", "-o", out, "-e", "trace=write,fsync,fdatasync,renameat,unlinkat")
	if len(l.tokens) != scriptLength {
		t.Fatalf("%d of %d steps: %s", len(l.tokens), scriptLength, l.said)
	}
	l.check(t)
	trace, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	calls = map[string]int{}
	all, ofThread, seen := map[string]int{}, map[string]int{}, map[string]bool{}
	begin := regexp.MustCompile(`^(\d+) +(\w+)\((?:\d+<([^>]*)>)?`)
	for line := range strings.Lines(string(trace)) {
		m := begin.FindStringSubmatch(line)
		if m == nil || !strings.Contains(line, dir) {
			continue
		}
		thread, call, file := m[1], m[2], m[3]
		all[call]++
		ofThread[thread+call]++
		calls[call] = max(calls[call], ofThread[thread+call])
		if call == "write" && !seen[file] {
			seen[file] = true
			paths = append(paths, "-P", file)
		}
	}
	t.Logf("system calls of a life: %v, at most by one thread: %v", all, calls)
	if all["write"] < scriptLength || all["fdatasync"] < scriptLength || all["renameat"] < 8 || all["unlinkat"] < 5 {
		t.Fatalf("too few system calls: %v", all)
	}
	return calls, paths
}

// errnoOf is what a call fails with: a full disk, where it can.
func errnoOf(call string) string {
	if call == "write" {
		return "ENOSPC"
	}
	return "EIO"
}

// use is what a process has in use, and its members on their disks.
type use struct {
	goroutines, files int // files but for the log's segments, which count as disk
	heap              uint64
	disk              int64 // bytes that are allocated, whatever the files' lengths say
}

func inUse(tb testing.TB, dir string) use {
	tb.Helper()
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		tb.Fatal(err)
	}
	files := 0
	for _, entry := range entries {
		if path, _ := os.Readlink("/proc/self/fd/" + entry.Name()); filepath.Base(filepath.Dir(path)) != "wal" {
			files++
		}
	}
	runtime.GC()
	runtime.GC() // what a finalizer or a pool kept goes with the second
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return use{runtime.NumGoroutine(), files, m.HeapAlloc, onDisk(tb, dir, "")}
}

// onDisk is how much the files whose names end so take.
func onDisk(tb testing.TB, dir, suffix string) (bytes int64) {
	tb.Helper()
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // removed since it was listed
		}
		if err != nil || !strings.HasSuffix(path, suffix) {
			return err
		}
		info, err := entry.Info()
		if err == nil {
			bytes += info.Sys().(*syscall.Stat_t).Blocks * 512
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
	if err != nil {
		tb.Fatal(err)
	}
	return bytes
}

// What a cluster uses under load, of goroutines, descriptors, memory and disk, it
// gives back: after more of the load it has no more in use than after the first.
func TestResourcesComeBack(t *testing.T) { // not parallel: it counts what the process has
	const segment, logged = 64 << 10, 16 << 10
	walstore.UseSegmentSize(segment)
	t.Cleanup(func() { walstore.UseSegmentSize(testsize.Segment()) })
	s := newSite(t, "n1", "n2", "n3")
	s.adjust = func(cfg *embed.Config) {
		cfg.Snapshots = raftlock.Snapshots{MinLogBytes: logged, KeepLogBytes: logged}
	}
	members := s.start("n1", "n2", "n3")
	burden(t, members, "first")
	var first use
	eventually(t, "the first load is over", func() bool { // until nothing changes any more
		last := first
		first = inUse(t, s.dir)
		return last.goroutines == first.goroutines && last.files == first.files && last.disk == first.disk
	})
	rounds := testsize.Pick(testsize.Raced(1, 3), 12)
	for round := range rounds {
		burden(t, members, fmt.Sprint("more", round))
	}
	var now use
	eventually(t, fmt.Sprintf("as much in use as before: %+v", first), func() bool {
		now = inUse(t, s.dir)
		return now.goroutines <= first.goroutines && now.files <= first.files
	})
	// A member keeps two snapshots, and what was logged since the older: four
	// times a snapshot and as much again, in segments of which one is not full and
	// one in reserve. Its snapshot remembers the calls that were given up.
	snapshots := onDisk(t, s.dir, ".snap")
	if limit := 5*snapshots + 3*(2*logged+4*segment); now.disk > limit {
		t.Errorf("%d KiB on the disks, snapshots of %d KiB among them; at most %d KiB are needed", now.disk>>10, snapshots>>10, limit>>10)
	}
	if limit := first.heap + 3<<20; now.heap > limit {
		t.Errorf("the heap is %d KiB, %d after the first load", now.heap>>10, first.heap>>10)
	}
	t.Logf("after one load %+v, after %d more %+v", first, rounds, now)
}

// burden makes calls of all kinds at all members: pairs, waits, and waits that
// are given up.
func burden(t *testing.T, members map[string]*embed.Member, round string) {
	t.Helper()
	var callers sync.WaitGroup
	for name, m := range members {
		for i := range 50 {
			callers.Go(func() {
				c := m.Client()
				id := fmt.Sprint(name, "-", i)
				for n := range 5 {
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+i%7*10)*time.Millisecond)
					if i%2 == 0 {
						cancel()
						ctx, cancel = context.WithTimeout(t.Context(), patience)
					}
					req := &client.AcquireRequest{LockID: fmt.Sprint("lock", i%10), ClientID: id, Wait: true, TTL: 5 * time.Second}
					if i%2 == 0 || i%10 == 1 { // not too many of those given up, which are remembered
						req.RequestID = fmt.Sprint(round, "-", n)
					}
					got, err := c.Acquire(ctx, req)
					if err == nil {
						_, err = c.Release(t.Context(), &client.ReleaseRequest{LockID: req.LockID, ClientID: id, Version: got.Lock.Version})
					}
					if err != nil && ctx.Err() == nil {
						t.Errorf("%s: %v", id, err)
					}
					cancel()
				}
			})
		}
	}
	callers.Wait()
}
