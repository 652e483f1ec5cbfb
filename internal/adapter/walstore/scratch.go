package walstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
)

// A scratch directory is NAME-RANDOM in a directory of the user, who alone can enter it. Nobody looks at
// one without its data, so making and removing it need no other lock. Part of the disk format, do not change.
const (
	scratchOwner = "owner" // its process keeps this file locked
	scratchData  = "data"  // the data directory
	scratchSync  = "sync"  // says whether the data survives a power cut: syncedMark, or unsyncedMark

	syncedMark = "1 synced\n"
)

func unsyncedMark(boot string) string { return "1 unsynced " + boot + "\n" }

// Machine is what scratch directories take from their host.
type Machine struct {
	// Places are where scratch directories may be, the best first.
	Places []string
	// Memory is the place for mirrors. It is "" if there is none.
	Memory string
	// Boot changes whenever the page cache is lost. If it is "", all writes are synced, and none is mirrored.
	Boot string
	// Pod is the same for the containers of one pod. It tells apart others that share Memory and a host name.
	Pod string
}

// ThisMachine prefers the user's cache, because many systems empty their temporary directory at boot.
// But a pod's restarted container keeps only its volumes.
func ThisMachine() Machine {
	own := fmt.Sprint("raftlock-", max(os.Getuid(), 0))
	m := Machine{Places: []string{filepath.Join(os.TempDir(), own)}, Boot: bootID(), Pod: networkID()}
	if m.Boot != "" {
		m.Memory = filepath.Join("/dev/shm", own)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return m
	}
	cache, temporary := filepath.Join(cache, "raftlock"), m.Places[0]
	m.Places = []string{cache, temporary}
	if inPod := os.Getenv("KUBERNETES_SERVICE_HOST") != ""; inPod && isOnVolume(temporary) && !isOnVolume(cache) {
		m.Places = []string{temporary, cache}
	}
	return m
}

// ScratchConfig says which scratch directories belong to an instance.
type ScratchConfig struct {
	Machine
	// Name begins the directory's name. FormerName is the one of the releases that synced every write.
	// Those must never find a directory of Name: they know neither its mark nor its mirror.
	Name, FormerName string
	// Adopts reports whether a dead process's directory is of use, by the state of its instance.
	Adopts func(state []byte) bool
	// Store is for the data directory, whatever its Dir says.
	Store Config
}

// Scratch is a data directory that ends with its instance, unless its log is still needed.
type Scratch struct {
	*claim
	machine Machine
	store   Config
	synced  bool // as its mark says
	kept    bool
}

// OpenScratch adopts the directory of a dead process, or else its mirror. It removes the other dead ones
// that it has looked at. If there is none, it makes a directory in the first place that is writable.
func OpenScratch(cfg ScratchConfig) (*Scratch, error) {
	for _, search := range []struct {
		places []string
		name   string
		adopt  func(dir string) *Scratch
	}{
		{cfg.Places, cfg.Name, cfg.adopt},
		{[]string{cfg.Memory}, cfg.Name, cfg.adoptMirror},
		{cfg.Places, cfg.FormerName, cfg.adoptFormer},
	} {
		for _, dir := range listScratch(search.places, search.name) {
			if s := search.adopt(dir); s != nil {
				return s, nil
			}
		}
	}
	return cfg.create(cfg.Places...)
}

func listScratch(places []string, name string) (dirs []string) {
	for _, place := range places {
		if checkPlace(place) != nil {
			continue
		}
		entries, _ := os.ReadDir(place) // it returns what it could read
		for _, entry := range entries {
			if strings.HasPrefix(entry.Name(), name+"-") {
				dirs = append(dirs, filepath.Join(place, entry.Name()))
			}
		}
	}
	return dirs
}

func checkPlace(place string) error {
	info, err := os.Lstat(place)
	if err == nil && (!info.IsDir() || !isPrivate(info)) {
		return fmt.Errorf("%s is not a directory of this user, or others can write to it", place)
	}
	return err
}

func makePlace(place string) error {
	if err := os.MkdirAll(place, fileutil.PrivateDirMode); err != nil {
		return err
	}
	return checkPlace(place)
}

// adopt returns nil if the directory is in use, or of no use. A log that may have lost writes is of
// no use: its member could vote twice, or forget an entry that it has acknowledged.
func (cfg *ScratchConfig) adopt(dir string) *Scratch {
	c := claimDead(dir)
	if c == nil {
		return nil
	}
	s := cfg.scratchIn(c)
	wasRestored, err := dropDeadMirror(s.mirrorDir())
	if err != nil {
		_ = c.release() // another process is about to restore the mirror
		return nil
	}
	mark, _ := readWhole(filepath.Join(dir, scratchSync)) // a cleaner may have removed it
	s.synced = string(mark) == syncedMark
	isOfThisBoot := cfg.Boot != "" && string(mark) == unsyncedMark(cfg.Boot)
	isComplete := s.synced || isOfThisBoot && syncTree(c.data()) == nil // only a sync tells of a writeback that has failed
	if isComplete && !wasRestored && cfg.accepts(c) {
		return s
	}
	_ = c.remove() // if it stays, it only takes space
	return nil
}

// adoptFormer moves the data into a new directory, where no earlier release finds it.
func (cfg *ScratchConfig) adoptFormer(dir string) *Scratch {
	former := claimDead(dir)
	if former == nil {
		return nil
	}
	defer func() { _ = former.remove() }() // if it stays, it only takes space
	if !cfg.accepts(former) {
		return nil
	}
	s, err := cfg.create(filepath.Dir(dir))
	if err != nil {
		return nil
	}
	if err := errors.Join(os.Remove(s.Dir()), Rename(former.data(), s.Dir()), syncDir(dir)); err != nil {
		_ = s.Close()
		return nil
	}
	return s
}

func (cfg *ScratchConfig) accepts(c *claim) bool {
	state, err := loadInstanceState(filepath.Join(c.data(), instanceName))
	return err == nil && state != nil && cfg.Adopts(state)
}

func (cfg *ScratchConfig) create(places ...string) (*Scratch, error) {
	var errs []error
	for _, place := range places {
		s, err := cfg.createIn(place)
		if err == nil {
			return s, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

func (cfg *ScratchConfig) createIn(place string) (*Scratch, error) {
	if err := makePlace(place); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(place, cfg.Name+"-")
	if err != nil {
		return nil, err
	}
	c, err := claimDir(dir, os.O_CREATE)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	s := cfg.scratchIn(c)
	if err := errors.Join(os.Mkdir(s.Dir(), fileutil.PrivateDirMode), s.mark(true), syncFoundName(dir), syncFoundName(place)); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (cfg *ScratchConfig) scratchIn(c *claim) *Scratch {
	s := &Scratch{claim: c, machine: cfg.Machine, store: cfg.Store}
	s.store.Dir = c.data()
	return s
}

// Dir is the data directory.
func (s *Scratch) Dir() string { return s.data() }

// mirrorDir is "" if the machine has no place for mirrors.
func (s *Scratch) mirrorDir() string {
	if s.machine.Memory == "" {
		return ""
	}
	return filepath.Join(s.machine.Memory, filepath.Base(s.dir))
}

// mark says durably whether all writes are synced.
func (s *Scratch) mark(synced bool) error {
	text := syncedMark
	if !synced {
		text = unsyncedMark(s.machine.Boot)
	}
	if err := replaceFile(filepath.Join(s.dir, scratchSync), []byte(text), func(string) {}); err != nil {
		return err
	}
	s.synced = synced
	return nil
}

// Close removes the directory, unless ScratchDir.Keep was called. Call it after ScratchDir.Close.
func (s *Scratch) Close() error {
	if s.kept {
		return s.release()
	}
	return s.remove()
}
