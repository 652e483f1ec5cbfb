package walstore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock"
)

// A directory and its mirror are one member, so only one of them may ever go on. Whoever adopts the
// directory first drops the mirror. Whoever restores the mirror first leaves this empty file in its place.
const mirrorRestored = "restored"

// mirrorPod is a file with the Machine.Pod of a mirror's process.
const mirrorPod = "pod"

// dropDeadMirror reports whether the mirror has been restored, so that its original is outdated.
func dropDeadMirror(dir string) (wasRestored bool, _ error) {
	if dir == "" || checkPlace(filepath.Dir(dir)) != nil {
		return false, nil
	}
	c, err := claimDir(dir, os.O_CREATE)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if wasRestored, err = exists(filepath.Join(dir, mirrorRestored)); wasRestored || err != nil {
		return wasRestored, errors.Join(err, c.release())
	}
	return false, c.remove()
}

// adoptMirror returns nil if the mirror is in use, or of no use.
func (cfg *ScratchConfig) adoptMirror(dir string) *Scratch {
	if pod, _ := readWhole(filepath.Join(dir, mirrorPod)); string(pod) != cfg.Pod {
		return nil
	}
	c := claimDead(dir)
	if c == nil {
		return nil
	}
	frames, readErr := readWhole(c.data())
	content, decodeErr := decodeMirror(frames, 0)
	state, stateErr := decodeInstanceState(c.data(), content.state)
	if errors.Join(readErr, decodeErr, stateErr) != nil || content.header.Boot != cfg.Boot || !cfg.Adopts(state) {
		_ = c.remove() // if it stays, it only takes space
		return nil
	}
	original := content.header.Original
	if found, _ := exists(filepath.Join(original, scratchData)); found && checkPlace(filepath.Dir(original)) == nil {
		_ = c.release() // the dead process has had another home
		return cfg.adopt(original)
	}
	restored := filepath.Join(dir, mirrorRestored)
	if errors.Join(os.Rename(c.data(), restored), os.Truncate(restored, 0), c.release()) != nil {
		return nil
	}
	s, err := cfg.create(cfg.Places...)
	if err != nil {
		return nil
	}
	if err := content.writeTo(s.store); err != nil {
		_ = s.Close()
		return nil
	}
	return s
}

// writeTo fills an empty data directory. The state comes last, because nobody adopts a directory without it.
func (c *mirrorContent) writeTo(cfg Config) error {
	d, err := OpenInstanceDir(cfg)
	if err != nil {
		return err
	}
	s, err := d.Open()
	if err == nil {
		err = errors.Join(c.writeMember(s), s.Close())
	}
	if err == nil {
		err = d.own.replaceFile(d.statePath(), c.state)
	}
	return errors.Join(err, d.Close())
}

func (c *mirrorContent) writeMember(s raftlock.Storage) error {
	id, begin := c.identity, s.Bootstrap
	if id.Joined {
		begin = s.Join
	}
	if _, err := s.Load(); err != nil {
		return err
	}
	if err := s.SaveIdentity(raftlock.Identity{Name: id.Name, ClusterName: id.ClusterName, Incarnation: id.Incarnation}); err != nil {
		return err
	}
	if err := begin(id); err != nil {
		return err
	}
	if c.snapshot != nil {
		if err := installCopy(s, c.snapshot); err != nil {
			return err
		}
	}
	return s.Append(c.hard, c.entries)
}

func installCopy(s raftlock.Storage, snapshot *raftpb.Snapshot) error {
	meta := snapshot.GetMetadata()
	sink, err := s.CreateSnapshot(meta)
	if err != nil {
		return err
	}
	if _, err := sink.Write(snapshot.GetData()); err != nil {
		return errors.Join(err, sink.Discard())
	}
	if err := sink.Commit(context.Background()); err != nil {
		return err
	}
	return s.InstallSnapshot(meta, fullState(meta.GetTerm(), 0, meta.GetIndex()))
}
