package walstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"

	"github.com/raftlock/raftlock/internal/base/bootclock"
)

// A scratch directory is NAME-RANDOM in a directory of the user, who alone can enter it. Nobody looks at
// one without its data, so making and removing it need no other lock. Part of the disk format, do not change.
const (
	scratchOwner  = "owner"  // its process keeps this file locked
	scratchData   = "data"   // the data directory
	scratchMark   = "mark"   // only what the next process may go on from has it: see Machine.markOf
	scratchDevice = "device" // of the directory when it was last marked or adopted; it may be missing
)

// Machine is what scratch directories take from their host.
type Machine struct {
	// Places are where scratch directories may be, the best first.
	Places []string
	// Reliable are the Places that lose no write within a boot. Only a directory there may be adopted.
	Reliable []string
	// Lasting are those of them that also outlast a restart of the process. They are tried first, and need no mirror.
	Lasting []string
	// Persistent are the Places that may outlast a reboot. A pod has none.
	Persistent []string
	// Memory is the place for mirrors. LastResort is the last of Places, which is beside it, and so needs no mirror.
	// Both are "" if there is no such memory.
	Memory, LastResort string
	// Boot changes whenever the page cache is lost. If it is "", no place is reliable.
	Boot string
	// Pod is the same for the containers of one pod. It tells apart others that share Memory and a host name.
	Pod string
}

// ThisMachine prefers the user's cache, and then those of a systemd unit, to the temporary directory, unless that
// is a pod's volume in memory. A hardened container has only shared memory.
// A place that is wrongly taken to be lasting only costs a takeover.
func ThisMachine() Machine {
	own := fmt.Sprint("raftlock-", max(os.Getuid(), 0))
	temporary, memory := filepath.Join(os.TempDir(), own), filepath.Join("/dev/shm", own)
	inPod, inUnit := os.Getenv("KUBERNETES_SERVICE_HOST") != "", os.Getenv("INVOCATION_ID") != ""
	m := Machine{Places: append(ownPlaces(), temporary), Boot: bootclock.BootID(), Pod: networkID()}
	if inPod && isInMemory(temporary) {
		slices.Reverse(m.Places)
	}
	if endsWithBoot := m.Boot != "" || isInMemory(memory); isLinux && endsWithBoot {
		m.Memory, m.LastResort = memory, memory+"-data"
		m.Places = append(m.Places, m.LastResort)
	}
	isReplaced := func(place string) bool { // by Docker, or by systemd's PrivateTmp
		return inPod || place == m.LastResort || inUnit && place == temporary
	}
	m.Persistent = slices.DeleteFunc(slices.Clone(m.Places), func(place string) bool { return isReplaced(place) || isInMemory(place) })
	if m.Boot != "" {
		m.Reliable = slices.DeleteFunc(slices.Clone(m.Places), isOnVolume)
		m.Lasting = slices.DeleteFunc(slices.Clone(m.Reliable), isReplaced)
	}
	return m
}

// ownPlaces are in the directories that the user or the unit has been given. systemd may list several in a variable.
func ownPlaces() (places []string) {
	cache, _ := os.UserCacheDir() // the user may have no home
	for _, dir := range slices.Concat([]string{cache}, filepath.SplitList(os.Getenv("CACHE_DIRECTORY")), filepath.SplitList(os.Getenv("STATE_DIRECTORY"))) {
		if filepath.IsAbs(dir) {
			places = append(places, filepath.Join(dir, "raftlock"))
		}
	}
	return places
}

// isLinux: other systems have no mirrors. They sync the log, because they cannot tell a volume.
const isLinux = runtime.GOOS == "linux"

func (m *Machine) isLasting(place string) bool { return slices.Contains(m.Lasting, place) }

// markOf ties a directory or a mirror to this boot and to its own files. So no restored image or copy has the right mark.
func (m *Machine) markOf(dir string) string {
	return fmt.Sprintln(2, m.Boot, fileID(filepath.Join(dir, scratchOwner)))
}

func (m *Machine) mark(dir string) error {
	if err := noteDevice(dir); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, scratchMark), []byte(m.markOf(dir)), fileutil.PrivateFileMode)
}

// noteDevice tells the directory from a snapshot of its file system, in which each file has the same inode and times.
func noteDevice(dir string) error {
	return os.WriteFile(filepath.Join(dir, scratchDevice), []byte(deviceID(dir)), fileutil.PrivateFileMode)
}

func (m *Machine) isMarked(dir string) bool {
	mark, _ := readWhole(filepath.Join(dir, scratchMark)) // it may have none
	device, err := readWhole(filepath.Join(dir, scratchDevice))
	isOnItsDevice := errors.Is(err, fs.ErrNotExist) || err == nil && string(device) == deviceID(dir)
	return string(mark) == m.markOf(dir) && isOnItsDevice
}

// ScratchConfig says which scratch directories belong to an instance.
type ScratchConfig struct {
	Machine
	// Name begins the directory's name.
	Name string
	// Adopts reports whether a dead process's directory is of use, by the state of its instance.
	Adopts func(state []byte) bool
	// Store is for the data directory, whatever its Dir says.
	Store Config
}

// Scratch is a data directory that ends with its instance, unless its log is still needed.
//
// A member may go on only with the newest copy of its log: otherwise it could vote twice, or forget an
// entry that it has acknowledged. So a directory never has both a mark and a mirror. If it had, each of
// the two could go on while the other is out of sight.
type Scratch struct {
	*claim
	machine Machine
	store   Config
	kept    bool
	origin  *ScratchConfig         // makes the next directory if this one is lost
	dataDir atomic.Pointer[string] // see Dir
}

// OpenScratch adopts the directory of a dead process, or else restores a mirror. It removes the other dead
// ones that it has looked at. If there is none, it makes a directory in the first place that is writable.
func OpenScratch(cfg ScratchConfig) (*Scratch, error) {
	cfg.Store.unsynced = isLinux
	for _, dir := range cfg.list(cfg.Places...) {
		if s := cfg.adopt(dir); s != nil {
			return s, nil
		}
	}
	for _, dir := range cfg.list(cfg.Memory) {
		if s := cfg.restoreMirror(dir); s != nil {
			return s, nil
		}
	}
	return cfg.create()
}

func (cfg *ScratchConfig) list(places ...string) (dirs []string) {
	for _, place := range places {
		if checkPlace(place) != nil {
			continue
		}
		entries, _ := os.ReadDir(place) // it returns what it could read
		for _, entry := range entries {
			if strings.HasPrefix(entry.Name(), cfg.Name+"-") {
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

// adopt returns nil if the directory is in use, or of no use.
func (cfg *ScratchConfig) adopt(dir string) *Scratch {
	c := claimDead(dir)
	if c == nil {
		return nil
	}
	if cfg.isMarked(dir) && cfg.accepts(c) && syncTree(c.data()) == nil && noteDevice(dir) == nil {
		return cfg.scratchIn(c)
	}
	_ = c.remove() // if it stays, it only takes space
	return nil
}

// syncTree finds out whether the kernel has failed to write a file back. Only a sync tells of that.
func syncTree(dir string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !isLinux {
			return err
		}
		return syncDir(path) // Linux syncs a file in the same way
	})
}

func (cfg *ScratchConfig) accepts(c *claim) bool {
	state, err := loadInstanceState(filepath.Join(c.data(), instanceName))
	return err == nil && state != nil && cfg.Adopts(state)
}

func (cfg *ScratchConfig) create() (*Scratch, error) {
	var errs []error
	others := slices.DeleteFunc(slices.Clone(cfg.Places), cfg.isLasting)
	for _, place := range slices.Concat(cfg.Lasting, others) {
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
	if err := os.Mkdir(s.Dir(), fileutil.PrivateDirMode); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.mark()
	return s, nil
}

func (cfg *ScratchConfig) scratchIn(c *claim) *Scratch {
	s := &Scratch{claim: c, machine: cfg.Machine, store: cfg.Store, origin: cfg}
	s.store.Dir, s.store.inMemory = c.data(), isInMemory(c.dir)
	s.dataDir.Store(new(c.data()))
	return s
}

// Dir is the present data directory. It may be called at any time.
func (s *Scratch) Dir() string { return *s.dataDir.Load() }

// mirrorDir is "" if the directory needs no mirror, or the machine has no place for one.
func (s *Scratch) mirrorDir() string {
	if place := filepath.Dir(s.dir); s.machine.Memory == "" || s.machine.isLasting(place) || place == s.machine.LastResort {
		return ""
	}
	return filepath.Join(s.machine.Memory, filepath.Base(s.dir))
}

// mark lets the next process adopt the directory, if that is in a reliable place. Without a mark, it takes over.
func (s *Scratch) mark() {
	if slices.Contains(s.machine.Reliable, filepath.Dir(s.dir)) {
		_ = s.machine.mark(s.dir)
	}
}

func (s *Scratch) unmark() error { return os.RemoveAll(filepath.Join(s.dir, scratchMark)) }

// Close removes the directory, unless ScratchDir.Keep was called. Call it after ScratchDir.Close.
func (s *Scratch) Close() error {
	if s.kept {
		return s.release()
	}
	return s.remove()
}
