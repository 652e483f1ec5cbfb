package walstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/model/codec"
)

// An instance's own files lie in a subdirectory. Part of the disk format, do not change.
const (
	instanceName      = "instance"
	instanceStateName = "state.json"
	// mandateFormat marks the state of a member that may lead only under a mandate.
	mandateFormat = 2
)

// InstanceDir is the data directory of an instance that is a member only at times. It implements
// instance.Disk.
type InstanceDir struct {
	cfg Config
	own *Store // only holds the lock of the subdirectory
	fds descriptors
}

// OpenInstanceDir locks a directory against other instances.
func OpenInstanceDir(cfg Config) (*InstanceDir, error) {
	own, err := openDir(Config{Dir: filepath.Join(cfg.Dir, instanceName), Logger: cfg.Logger, Pause: cfg.Pause, inMemory: cfg.inMemory})
	if err != nil {
		return nil, err
	}
	return &InstanceDir{cfg, own, own.fds}, nil
}

// HasInstance reports whether an instance has stored its state in a directory.
func HasInstance(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, instanceName, instanceStateName))
	return err == nil
}

// Load returns the JSON that Save has stored, or nil.
func (d *InstanceDir) Load() ([]byte, error) { return loadInstanceState(d.own.dir) }

func loadInstanceState(dir string) ([]byte, error) {
	path := filepath.Join(dir, instanceStateName)
	file, err := readWhole(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, advise(err)
	}
	return decodeInstanceState(path, file)
}

func decodeInstanceState(path string, file []byte) ([]byte, error) {
	var wrapper identityFile
	switch {
	case json.Unmarshal(file, &wrapper) != nil || wrapper.Checksum != identityChecksum(wrapper.Format, wrapper.Identity):
		return nil, fmt.Errorf("%w: %s is damaged: if the cluster has a quorum, empty the directory", raftlock.ErrCorrupt, path)
	case wrapper.Format != identityFormat && wrapper.Format != mandateFormat:
		return nil, codec.Advise(fmt.Errorf("%w: %s has format %d", raftlock.ErrUnknownFormat, path, wrapper.Format))
	}
	return wrapper.Identity, nil
}

// Save stores compact JSON, with the checksum that an identity has.
func (d *InstanceDir) Save(state []byte, needsMandate bool) error {
	format := identityFormat
	if needsMandate {
		format = mandateFormat
	}
	file, err := wrapIdentity(format, state)
	if err != nil {
		return err
	}
	return advise(d.own.replaceFile(d.statePath(), file))
}

func (d *InstanceDir) statePath() string { return filepath.Join(d.own.dir, instanceStateName) }

// Member returns the name of the stored member. It does not take a damaged directory for an empty one.
func (d *InstanceDir) Member() (string, error) {
	if name := Owner(d.cfg.Dir); name != "" && HasCluster(d.cfg.Dir) {
		return name, nil
	}
	s, err := d.Open()
	if err != nil {
		return "", err
	}
	_, err = s.Load()
	return "", errors.Join(err, s.Close())
}

// startDescriptors is more than a store needs to begin a log.
const startDescriptors = 8

// Open opens the member's storage. It first waits for descriptors, because Load and Join cannot.
func (d *InstanceDir) Open() (raftlock.Storage, error) { return d.open() }

func (d *InstanceDir) open() (*Store, error) {
	if err := d.fds.retry(func() error { return probeDescriptors(d.cfg.Dir, startDescriptors) }); err != nil {
		return nil, err
	}
	return Open(d.cfg)
}

// Erase removes the member's files, and no others. The identity goes first: if the process dies
// then, no member starts on the rest.
func (d *InstanceDir) Erase() error {
	return d.fds.retry(func() error {
		s, err := openDir(d.cfg)
		if err != nil {
			return err
		}
		return errors.Join(s.erase(), s.Close())
	})
}

func (s *Store) erase() error {
	if err := refuseForeignFiles(s.walDir()); err != nil { // while the member is whole
		return err
	}
	if err := errors.Join(os.RemoveAll(s.identityPath()), syncDir(s.dir)); err != nil {
		return err
	}
	return errors.Join(s.eraseSnapshots(), s.removeUnfinished(), syncDir(s.dir))
}

// Close unlocks the directory.
func (d *InstanceDir) Close() error { return d.own.Close() }
