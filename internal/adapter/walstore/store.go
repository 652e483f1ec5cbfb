package walstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/raftlock/raftlock"
)

// The first state of every member: the empty table, at this place in the log.
// Part of the disk format, do not change.
const (
	firstIndex = 1
	firstTerm  = 1
)

// segmentSize is allocated at once, twice over; etcd's 64 MB would make every
// empty member of a test or demo 128 MB big.
const segmentSize = 16 << 20

// segmentSizeInMemory lets several instances share the 64 MiB of a container's /dev/shm.
const segmentSizeInMemory = 2 << 20

var segmentSizeIsSet sync.Once

// setSegmentSize lets the first store choose. The variable is the process's, and each open log reads it.
func setSegmentSize(inMemory bool) {
	segmentSizeIsSet.Do(func() {
		wal.SegmentSizeBytes = segmentSize
		if inMemory {
			wal.SegmentSizeBytes = segmentSizeInMemory
		}
	})
}

// UseSegmentSize makes the segments of this process so big, in bytes, from the
// next Open on: for tests, that want to see a log of several without writing
// 16 MiB each. It must not run beside any other call of this package.
func UseSegmentSize(bytes int64) {
	setSegmentSize(false) // or the first Open would
	wal.SegmentSizeBytes = bytes
}

var (
	errClosed    = errors.New("walstore: closed")
	errNotLoaded = errors.New("walstore: not loaded, or loaded twice")
)

// Config says where a Store lies. The zero value lacks Dir.
type Config struct {
	// Dir is the member's data directory. It is made if it is missing, with
	// its parents, and belongs to this member alone.
	Dir string
	// Logger gets what the log reports, such as slow disks, new segments and
	// repairs; nil = silent.
	Logger *slog.Logger
	// Pause is called while the process has no file descriptor for a step. It waits for a moment, and
	// reports whether to try again. If it does not, or is nil, the call fails.
	Pause func() bool

	inMemory bool                                              // it is a scratch directory on a tmpfs
	unsynced bool                                              // the log and the names of files are left to the page cache: see ScratchDir
	check    func(io.Reader) (*raftpb.SnapshotMetadata, error) // tests replace Store.check
}

// Store is a raftlock.Storage in a directory. That says which calls may run
// beside others and which errors are final: after one of these every later call
// returns it again, Close excepted. No call panics or ends the process, whatever
// the directory holds.
type Store struct {
	dir  string
	log  *slog.Logger
	zap  *zap.Logger
	lock dirLock
	fds  descriptors

	identity *raftlock.Identity // as on disk; nil when there is none
	wal      *wal.WAL           // nil until there is a log
	ledger   ledger             // of wal
	kept     []mark             // the snapshots that the log can stand on, rising
	named    uint64             // the last snapshot that the log named at the start; it may be damaged
	released []segment          // the first ones of wal, which nothing needs any more

	allocationFailed atomic.Bool // wal has no next segment: see prepareWrite
	unsynced         bool        // see Config

	// check judges a snapshot file from its beginning to its end.
	check func(io.Reader) (*raftpb.SnapshotMetadata, error)

	// mu guards what snapshots need that are written and read beside the log.
	// It is held over a rename, an fsync of a directory and an open, never over
	// the writing or reading of a file.
	mu struct {
		sync.Mutex
		loaded, closed bool
		failed         error           // the first error; final
		files          map[uint64]mark // the good snapshot files by index; nil before there is a log
		begun          uint64          // how many files were begun, for their names
	}

	// trace is told of each durable step, so that tests can look at the disk
	// there; fault, if set, of each step of a snapshot before it is done, and
	// an error of it is as if that step had failed.
	trace func(step string)
	fault func(step string) error
}

// Open takes the directory's lock, making the directory if need be, and reads
// nothing yet. An error around raftlock.ErrLocked means that another Store has
// it, in this process or another; it can be tried again when that one is
// closed. It waits for the lock for half a second at most. It refuses a
// directory whose restore did not finish: see Create.
func Open(cfg Config) (*Store, error) {
	s, err := openDir(cfg)
	if err != nil {
		return nil, err
	}
	if err := s.refuseRestoring(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func openDir(cfg Config) (*Store, error) {
	if cfg.Dir == "" {
		return nil, errors.New("walstore: Config.Dir is empty")
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	cfg.Dir = filepath.Clean(cfg.Dir) // as filepath.Join does: behind a link, ".." would lead elsewhere
	setSegmentSize(cfg.inMemory)
	lock, err := lockDir(cfg.Dir)
	if err != nil {
		return nil, err
	}
	s := &Store{
		dir:   cfg.Dir,
		log:   cfg.Logger,
		lock:  lock,
		fds:   descriptors{cfg.Pause, cfg.Logger},
		check: checkSnapshot, unsynced: cfg.unsynced,
		trace: func(string) {},
	}
	if cfg.check != nil {
		s.check = cfg.check
	}
	s.zap = newZap(cfg.Logger, &s.allocationFailed)
	return s, nil
}

// Load implements raftlock.Storage. It reads the whole log twice: once to judge
// it, once through etcd's code. After an error only Close is of use.
func (s *Store) Load() (raftlock.Recovered, error) {
	if err := s.beginLoad(); err != nil {
		return raftlock.Recovered{}, err
	}
	found, err := s.load()
	return found, s.final(advise(err))
}

func (s *Store) beginLoad() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.mu.closed:
		return errClosed
	case s.mu.loaded:
		return errNotLoaded
	}
	s.mu.loaded = true
	return nil
}

func (s *Store) load() (raftlock.Recovered, error) {
	if err := s.readIdentity(); err != nil {
		return raftlock.Recovered{}, err
	}
	hasLog, err := exists(s.walDir())
	if err != nil {
		return raftlock.Recovered{}, err
	}
	switch {
	case s.identity == nil && hasLog:
		return raftlock.Recovered{}, corruptFile(s.identityPath(), "missing, although a log exists")
	case s.identity == nil:
		return raftlock.Recovered{}, nil
	case len(s.identity.Members) == 0: // a log beside it is one that Bootstrap had not finished
		return raftlock.Recovered{Identity: cloneIdentity(*s.identity)}, nil
	case !hasLog: // a member that votes without the log that it acknowledged breaks every promise
		return raftlock.Recovered{}, corruptFile(s.walDir(), "missing, although the member's identity shows that it existed")
	}
	return s.openWAL()
}

// readIdentity sets s.identity, and makes durable what was read: an earlier
// process may have died between renaming the file and syncing its directory.
func (s *Store) readIdentity() error {
	file, err := readWhole(s.identityPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read identity: %w", err)
	}
	id, err := decodeIdentity(file)
	if err != nil {
		return corrupt(s.identityPath(), err)
	}
	s.identity = &id
	return syncDir(s.dir)
}

// SaveIdentity implements raftlock.Storage. It refuses what would make the log
// another member's: setting Members, or changing anything but Started once
// they are set; a member that was never started may forget them.
func (s *Store) SaveIdentity(id raftlock.Identity) error {
	if err := s.usable(); err != nil {
		return err
	}
	return s.final(advise(s.saveIdentity(id)))
}

func (s *Store) saveIdentity(id raftlock.Identity) error {
	if s.identity != nil && len(s.identity.Members) > 0 && len(id.Members) == 0 {
		if err := s.unform(id); err != nil {
			return fmt.Errorf("save identity: %w", err)
		}
	} else if s.identity != nil && len(s.identity.Members) > 0 {
		want := *s.identity
		want.Started, want.Forgotten = id.Started, id.Forgotten
		if !sameIdentity(want, id) {
			return errors.New("save identity: once Members is set, only the fields Started and Forgotten may change")
		}
	} else if len(id.Members) > 0 || id.Joined {
		return errors.New("save identity: members are set by Bootstrap and Join")
	}
	return s.writeIdentity(id)
}

// unform lets go of the log, so that Bootstrap can make another one. What is left of it
// counts as unfinished once the identity has no members.
func (s *Store) unform(id raftlock.Identity) error {
	want, l := *s.identity, &s.ledger
	want.ClusterID, want.Members, want.Forgotten = 0, nil, id.Forgotten
	if s.identity.Started || !sameIdentity(want, id) || l.last != firstIndex || l.term != firstTerm || l.vote != 0 {
		return errors.New("only a member that was never started forgets its members")
	}
	s.ledger, s.kept, s.released = ledger{}, nil, nil
	return s.closeWAL()
}

func (s *Store) writeIdentity(id raftlock.Identity) error {
	file, err := encodeIdentity(id)
	if err != nil {
		return err
	}
	if err := s.checkOwner(); err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	if err := s.replaceFile(s.identityPath(), file); err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	s.mu.Lock() // CreateSnapshot may read it meanwhile
	defer s.mu.Unlock()
	s.identity = cloneIdentity(id)
	return nil
}

func (s *Store) replaceFile(path string, data []byte) error {
	return s.fds.retry(func() error { return replaceFile(path, data, s.trace) })
}

// checkOwner returns an error if the path no longer leads to this store's directory. A volume may
// have been mounted over it, and the store would damage that volume's files. Without its LOCK,
// a started member goes on: a second cluster must be able to take Started back.
func (s *Store) checkOwner() error {
	if err := s.checkLock(); err != nil && !s.isStartedOnDisk() {
		return err
	}
	return nil
}

// isStartedOnDisk reports whether the directory still has this store's identity, and that is Started.
func (s *Store) isStartedOnDisk() bool {
	file, _ := readWhole(s.identityPath()) // without it there is no identity
	found, _ := decodeIdentity(file)
	return found.Started && s.identity != nil && sameIdentity(found, *s.identity)
}

// Append implements raftlock.Storage. A hard state that changes only the commit
// index is written with the next one that must be durable, or by Close.
//
// When the term changes, it is durable before the first entry of that term: a
// second fsync once in a term, for which no crash ever leaves an entry of a term
// that the hard state does not know.
func (s *Store) Append(hard *raftpb.HardState, entries []*raftpb.Entry) error {
	if err := s.usable(); err != nil {
		return err
	}
	if raft.IsEmptyHardState(hard) && len(entries) == 0 {
		return nil
	}
	if s.wal == nil {
		return s.final(errors.New("append: the log is not initialized"))
	}
	return s.final(guard("append to log", func() error { return s.append(hard, entries) }))
}

func (s *Store) append(hard *raftpb.HardState, entries []*raftpb.Entry) error {
	if err := s.prepareWrite(); err != nil { // any write may begin a new segment
		return err
	}
	if raft.IsEmptyHardState(hard) {
		hard = s.ledger.hard()
	} else if hard.GetTerm() > s.ledger.term && len(entries) > 0 {
		if err := s.save(fullState(hard.GetTerm(), hard.GetVote(), s.ledger.commit), nil); err != nil {
			return err
		}
	}
	full := make([]*raftpb.Entry, len(entries))
	for i, e := range entries {
		if i > 0 && e.GetIndex() != entries[i-1].GetIndex()+1 {
			return fmt.Errorf("entry %d after %d", e.GetIndex(), entries[i-1].GetIndex())
		}
		if err := s.ledger.entry(e.GetType(), e.GetTerm(), e.GetIndex()); err != nil {
			return err
		}
		full[i] = fullEntry(e)
	}
	if err := s.save(fullState(hard.GetTerm(), hard.GetVote(), hard.GetCommit()), full); err != nil {
		return err
	}
	return s.removeReleased(1)
}

// save writes a state that is its own, after entries that the ledger has.
func (s *Store) save(hard *raftpb.HardState, entries []*raftpb.Entry) error {
	if err := s.ledger.state(hard.GetTerm(), hard.GetVote(), hard.GetCommit()); err != nil {
		return err
	}
	return s.write(hard, entries, s.newest())
}

// write gives etcd's code what the ledger has already. base is the snapshot that the log then stands on.
func (s *Store) write(hard *raftpb.HardState, entries []*raftpb.Entry, base mark) error {
	err := s.wal.Save(hard, entries)
	if isSegmentNotOpened(err) && (lacksDescriptors(err) || s.hasRoomForSegment()) {
		s.wal.SetUnsafeNoFsync() // all is synced, and the last file may be closed already
		return s.reopenWAL(base)
	}
	if err != nil {
		return fmt.Errorf("save to the log in %s: %w", s.walDir(), err) // a failed fsync names no file
	}
	return nil
}

// Close implements raftlock.Storage. It ends the goroutine of the log and lets
// go of the lock, whatever failed before.
func (s *Store) Close() error {
	s.mu.Lock()
	closed := s.mu.closed
	s.mu.closed = true
	s.mu.Unlock()
	if closed {
		return nil
	}
	return errors.Join(s.closeWAL(), s.lock.unlockItself(), s.lock.file.Close())
}

// closeWAL closes the log. Its Close syncs first and on an error keeps all files
// open and locked; so after one, and when an earlier fsync failed, which says
// that another would tell nothing, it goes without.
func (s *Store) closeWAL() error {
	if s.wal == nil {
		return nil
	}
	defer s.allocationFailed.Store(false)
	w := s.wal
	s.wal = nil
	s.mu.Lock()
	failed := s.mu.failed
	s.mu.Unlock()
	if failed != nil {
		w.SetUnsafeNoFsync()
	}
	err := guard("close wal", w.Close)
	if err != nil {
		w.SetUnsafeNoFsync()
		_ = guard("close wal", w.Close)
	}
	return err
}

// usable tells whether a call may go on.
func (s *Store) usable() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.usableLocked()
}

func (s *Store) usableLocked() error {
	switch {
	case s.mu.closed:
		return errClosed
	case s.mu.failed != nil:
		return s.mu.failed
	case !s.mu.loaded:
		return errNotLoaded
	}
	return nil
}

// final remembers the first error.
func (s *Store) final(err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.failed == nil {
		s.mu.failed = err
	}
	return err
}

func (s *Store) header() header {
	return header{clusterID: s.identity.ClusterID, nodeID: s.identity.Members[s.identity.Name].NodeID}
}

func (s *Store) walDir() string       { return filepath.Join(s.dir, walName) }
func (s *Store) snapshotDir() string  { return filepath.Join(s.dir, snapshotsName) }
func (s *Store) identityPath() string { return filepath.Join(s.dir, identityName) }
