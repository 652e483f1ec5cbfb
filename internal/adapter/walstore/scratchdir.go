package walstore

import (
	"cmp"
	"errors"
	"log/slog"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock"
)

// ScratchDir is the InstanceDir in a Scratch. It implements instance.ScratchDisk.
//
// Its log only has to survive a crash of its process, in the page cache or in its mirror. So nothing
// waits for the disk.
type ScratchDir struct {
	*InstanceDir
	scratch   *Scratch
	wasOpened bool // so the data directory has had a lock

	mu     sync.Mutex // held over each change of the log
	store  *Store     // nil unless it is loaded
	mirror mirror
}

// OpenInstanceDir opens the data directory.
func (s *Scratch) OpenInstanceDir() (*ScratchDir, error) {
	dir, err := OpenInstanceDir(s.store)
	if err != nil {
		return nil, err
	}
	return &ScratchDir{InstanceDir: dir, scratch: s, mirror: mirror{
		dir: s.mirrorDir(), original: s,
		log: cmp.Or(s.store.Logger, slog.New(slog.DiscardHandler)),
	}}, nil
}

// Keep leaves the log to the next start in this boot. The member's storage must be closed.
func (d *ScratchDir) Keep() error {
	stillOpen := errors.New("keep the data directory: the log is still open")
	if !d.mu.TryLock() { // a write hangs
		return stillOpen
	}
	defer d.mu.Unlock()
	if d.store != nil {
		return stillOpen
	}
	d.scratch.kept = true
	return nil
}

// Save is InstanceDir.Save.
func (d *ScratchDir) Save(state []byte, needsMandate bool) error {
	if err := d.InstanceDir.Save(state, needsMandate); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mirror.addFile(stateFrame, d.statePath())
}

// Open is InstanceDir.Open. It refuses a directory that is lost, because that would pass for one without a log.
func (d *ScratchDir) Open() (raftlock.Storage, error) {
	if d.IsLost() {
		return nil, errScratchLost
	}
	s, err := d.open()
	if err != nil {
		return nil, err
	}
	d.wasOpened = true
	return scratchStore{s, d}, nil
}

// Erase is InstanceDir.Erase.
func (d *ScratchDir) Erase() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.mirror.drop(); err != nil {
		return err
	}
	return d.InstanceDir.Erase()
}

// Close unlocks the directory, and removes the mirror unless Keep was called.
func (d *ScratchDir) Close() error {
	if !d.mu.TryLock() { // a write hangs, so the mirror stays, as after a crash
		return d.InstanceDir.Close()
	}
	defer d.mu.Unlock()
	return errors.Join(d.mirror.close(d.scratch.kept), d.InstanceDir.Close())
}

// rewriteMirror begins the mirror anew, at the store's newest snapshot. entries include all that follow it.
func (d *ScratchDir) rewriteMirror(entries []*raftpb.Entry) error {
	if d.store.wal == nil {
		return d.mirror.drop()
	}
	return d.mirror.rewrite(d.statePath(), d.store, entries)
}

// compactMirror follows a change of the log's base. A mirror that was given up gets a new try.
func (d *ScratchDir) compactMirror() error {
	if d.store.wal == nil || !d.mirror.hasRoomFor(d.store) {
		return d.mirror.drop()
	}
	if err := d.mirror.claimPlace(); err != nil { // first, because rereading the log holds appends up
		return d.mirror.dropAfter(err)
	}
	entries, err := d.mirror.entriesAfter(d.store.newest().index)
	if err != nil {
		entries, err = d.store.reread()
	}
	if err != nil {
		return err
	}
	return d.rewriteMirror(entries)
}

// scratchStore repeats each change in the mirror before it returns. So a mirror that exists has all
// that was acknowledged.
type scratchStore struct {
	*Store
	in *ScratchDir
}

func (s scratchStore) change(own, mirrored func() error) error {
	s.in.mu.Lock()
	defer s.in.mu.Unlock()
	if err := own(); err != nil {
		return err
	}
	return s.final(mirrored())
}

func (s scratchStore) Load() (found raftlock.Recovered, err error) {
	err = s.change(func() error {
		found, err = s.Store.Load()
		return err
	}, func() error {
		s.in.store = s.Store
		return s.in.rewriteMirror(found.Entries)
	})
	return found, err
}

func (s scratchStore) SaveIdentity(id raftlock.Identity) error {
	return s.change(func() error { return s.Store.SaveIdentity(id) }, s.in.compactMirror)
}

func (s scratchStore) Bootstrap(id raftlock.Identity) error {
	return s.change(func() error { return s.Store.Bootstrap(id) }, func() error { return s.in.rewriteMirror(nil) })
}

func (s scratchStore) Join(id raftlock.Identity) error {
	return s.change(func() error { return s.Store.Join(id) }, func() error { return s.in.rewriteMirror(nil) })
}

func (s scratchStore) Append(hard *raftpb.HardState, entries []*raftpb.Entry) error {
	return s.change(func() error { return s.Store.Append(hard, entries) }, func() error { return s.in.mirror.addWrite(hard, entries) })
}

func (s scratchStore) SaveSnapshot(meta *raftpb.SnapshotMetadata) error {
	return s.change(func() error { return s.Store.SaveSnapshot(meta) }, s.in.compactMirror)
}

func (s scratchStore) InstallSnapshot(meta *raftpb.SnapshotMetadata, hard *raftpb.HardState) error {
	return s.change(func() error { return s.Store.InstallSnapshot(meta, hard) }, s.in.compactMirror)
}

func (s scratchStore) Close() error {
	s.in.mu.Lock()
	defer s.in.mu.Unlock()
	if s.in.store == s.Store {
		s.in.store = nil
	}
	return s.Store.Close()
}
