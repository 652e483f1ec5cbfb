package walstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock"
)

// ScratchDir is the InstanceDir in a Scratch. It implements instance.ScratchDisk.
//
// Beside other voters, the log only has to survive a crash of its process. The page cache does, so
// nothing waits for the disk. The only voter's log has no replica. It is synced, to survive a power
// cut, and mirrored, to survive its container.
type ScratchDir struct {
	*InstanceDir
	scratch *Scratch
	alone   atomic.Bool // changes under mu

	mu     sync.Mutex // held over each change of the log
	store  *Store     // nil unless it is loaded
	mirror mirror
}

// OpenInstanceDir opens the data directory. Until SetAlone, it is synced as before.
func (s *Scratch) OpenInstanceDir() (*ScratchDir, error) {
	dir, err := OpenInstanceDir(s.store)
	if err != nil {
		return nil, err
	}
	d := &ScratchDir{InstanceDir: dir, scratch: s}
	d.alone.Store(s.synced)
	d.mirror = mirror{
		dir: s.mirrorDir(), pod: s.machine.Pod,
		header: mirrorHeader{Format: mirrorFormat, Boot: s.machine.Boot, Original: Absolute(s.dir)},
		log:    cmp.Or(s.store.Logger, slog.New(slog.DiscardHandler)),
	}
	return d, nil
}

// SetAlone says whether the member is the only voter. Safety does not depend on when it is called.
func (d *ScratchDir) SetAlone(alone bool) error {
	if alone == d.alone.Load() || d.scratch.machine.Boot == "" {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.alone.Store(alone)
	change := d.stopSyncing
	if alone {
		change = d.startSyncing
	}
	if err := change(); err != nil {
		return fmt.Errorf("change how the log is synced: %w", advise(err))
	}
	return nil
}

// stopSyncing makes the mark durable before the first write that is not.
func (d *ScratchDir) stopSyncing() error {
	if err := errors.Join(d.mirror.drop(), d.fds.retry(func() error { return d.scratch.mark(false) })); err != nil {
		return err
	}
	if d.store != nil {
		d.store.unsynced.Store(true)
	}
	return nil
}

func (d *ScratchDir) startSyncing() error {
	if d.store == nil {
		return d.makeDurable()
	}
	d.store.unsynced.Store(false)
	entries, err := d.store.reread() // etcd's code syncs again only in a log that is opened anew
	if err != nil {
		return err
	}
	if err := d.makeDurable(); err != nil {
		return err
	}
	return d.rewriteMirror(entries)
}

// makeDurable syncs all files, and then says so.
func (d *ScratchDir) makeDurable() error {
	return d.fds.retry(func() error {
		if err := syncTree(d.cfg.Dir); err != nil {
			return err
		}
		return d.scratch.mark(true)
	})
}

func syncTree(dir string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			err = syncDir(path) // Linux syncs a file in the same way
		}
		if errors.Is(err, fs.ErrNotExist) { // an unfinished file was renamed or removed
			return nil
		}
		return err
	})
}

// Keep leaves the directory to the next start, also across a reboot. The member's storage must be closed.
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
	if d.scratch.synced {
		return nil
	}
	return advise(d.makeDurable())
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

// Open is InstanceDir.Open.
func (d *ScratchDir) Open() (raftlock.Storage, error) {
	s, err := d.open()
	if err != nil {
		return nil, err
	}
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
	if !d.alone.Load() || d.store.wal == nil {
		return d.mirror.drop()
	}
	return d.mirror.rewrite(d.statePath(), d.store, entries)
}

// compactMirror follows a change of the log's base. A mirror that was given up gets a new try.
func (d *ScratchDir) compactMirror() error {
	if !d.alone.Load() || d.store.wal == nil || !d.mirror.hasRoomFor(d.store) {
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
		s.unsynced.Store(!s.in.scratch.synced)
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
