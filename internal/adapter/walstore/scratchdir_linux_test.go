package walstore

import (
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/storagetest"
)

// newPod has a place for mirrors, and none that lasts.
func newPod(tb testing.TB) *ScratchConfig {
	cfg := newMachine(tb)
	cfg.Lasting, cfg.Memory = nil, filepath.Join(filepath.Dir(cfg.Places[0]), "shm")
	return cfg
}

func TestScratchLogIsNotSynced(t *testing.T) {
	if p := startMember(t, newMachine(t)); !reflect.ValueOf(p.store.wal).Elem().FieldByName("unsafeNoSync").Bool() {
		t.Error("calls wait for the disk")
	}
}

func TestCopyOfAScratchIsNotAdopted(t *testing.T) {
	for name, restore := range map[string]string{"in its stead": `rm -r "$0"; mv "$0.image" "$0"`, "over it": `cp -a "$0.image/." "$0"`} {
		t.Run(name, func(t *testing.T) {
			cfg := newMachine(t)
			p := startMember(t, cfg)
			must(t, exec.Command("cp", "-a", cfg.Places[0], cfg.Places[0]+".image").Run())
			p.write(t, 3, "later")
			p.crash()
			time.Sleep(20 * time.Millisecond) // the times of files advance with the kernel's tick
			must(t, exec.Command("sh", "-ec", restore, cfg.Places[0]).Run())
			moveIn(t, cfg).requireEntries(t, 0)
		})
	}
}

func TestPlacesOfThisMachine(t *testing.T) {
	const root, memory, volume, shared = "/missing", "/dev/shm/missing", "/proc/missing", "/dev/shm"
	if ThisMachine().Boot == "" || !isInMemory(memory) {
		t.Skip("needs a boot ID and shared memory")
	}
	isIn := func(place, parent string) bool { return filepath.Dir(place) == parent }
	for name, c := range map[string]struct {
		cache, tmp, variable string
		reliable, lasting    []string
	}{
		"a host":              {root, memory, "", []string{root, memory, shared}, []string{root, memory}},
		"a volume":            {volume, root, "", []string{root, shared}, []string{root}},
		"a unit":              {root, memory, "INVOCATION_ID", []string{root, memory, shared}, []string{root}},
		"a unit with a cache": {volume, volume, "CACHE_DIRECTORY", []string{"/set", shared}, []string{"/set"}},
		"a unit with a state": {volume, volume, "STATE_DIRECTORY", []string{"/set", shared}, []string{"/set"}},
		"a pod":               {root, memory, "KUBERNETES_SERVICE_HOST", []string{memory, root, shared}, nil},
	} {
		t.Setenv("XDG_CACHE_HOME", c.cache)
		t.Setenv("TMPDIR", c.tmp)
		for _, variable := range []string{"INVOCATION_ID", "KUBERNETES_SERVICE_HOST", "CACHE_DIRECTORY", "STATE_DIRECTORY"} {
			t.Setenv(variable, map[bool]string{true: "/set"}[variable == c.variable])
		}
		if m := ThisMachine(); !slices.EqualFunc(m.Reliable, c.reliable, isIn) || !slices.EqualFunc(m.Lasting, c.lasting, isIn) {
			t.Errorf("%s: %+v", name, m)
		}
	}
}

func TestScratchInTheLastResortIsAdoptedAndHasNoMirror(t *testing.T) {
	cfg := newPod(t)
	cfg.LastResort = cfg.Places[1]
	must(t, os.WriteFile(cfg.Places[0], nil, 0o600))
	startMember(t, cfg).crash()
	if mirrors := cfg.list(cfg.Memory); len(mirrors) > 0 {
		t.Errorf("the log is in memory twice: %v", mirrors)
	}
	moveIn(t, cfg).requireEntries(t, 1)
}

func TestSystemdTmpfilesSparesALivingProcess(t *testing.T) {
	if _, err := exec.LookPath("systemd-tmpfiles"); err != nil {
		t.Skip(err)
	}
	cfg := newPod(t)
	living, dead := startMember(t, cfg), startMember(t, cfg)
	dead.crash()
	rules := filepath.Join(t.TempDir(), "rules.conf")
	must(t, os.WriteFile(rules, []byte("e "+filepath.Dir(cfg.Memory)+" - - - 0\n"), 0o600)) // files of any age
	for deadline := time.Now().Add(time.Minute); HasInstance(dead.cfg.Dir); {
		if out, err := exec.Command("systemd-tmpfiles", "--clean", rules).CombinedOutput(); err != nil || time.Now().After(deadline) {
			t.Fatalf("it has not cleaned: %v: %s", err, out)
		}
	}
	living.write(t, 3, "later")
	living.crash()
	moveIn(t, cfg).requireEntries(t, 2)
}

// Node.Close gives up on a storage that hangs. The instance must end then, too.
func TestScratchDirClosesWhileAWriteHangs(t *testing.T) {
	p := startMember(t, newPod(t))
	storagetest.Commit(t, p.storage, storagetest.Meta(2, 2), "small")
	hangs, goOn, ended := make(chan struct{}, 100), make(chan struct{}), make(chan struct{})
	p.store.trace = func(string) { hangs <- struct{}{}; <-goOn }
	go func() {
		defer close(ended)
		_ = p.storage.SaveSnapshot(storagetest.Meta(2, 2)) // the directory is closed meanwhile
	}()
	<-hangs
	if p.Keep() == nil {
		t.Error("it keeps a log that is being written")
	}
	must(t, p.Close())
	close(goOn)
	<-ended
}

func TestSnapshotDoesNotRereadTheLogWithoutSharedMemory(t *testing.T) {
	cfg := newPod(t)
	must(t, os.WriteFile(cfg.Memory, nil, 0o600))
	p := startMember(t, cfg)
	storagetest.Commit(t, p.storage, storagetest.Meta(2, 2), "small")
	before := p.store.wal
	if must(t, p.storage.SaveSnapshot(storagetest.Meta(2, 2))); p.store.wal != before {
		t.Error("the log was opened anew")
	}
}

// Only the device tells a snapshot of LVM, ZFS or btrfs from its original, which still runs.
func TestScratchOnAnotherDeviceIsNotAdopted(t *testing.T) {
	for device, entries := range map[string]int{"the same": 1, "not noted": 1, "another": 0} {
		t.Run(device, func(t *testing.T) {
			cfg := newMachine(t)
			p := startMember(t, cfg)
			p.crash()
			file := filepath.Join(p.scratch.dir, "device")
			switch device {
			case "not noted":
				must(t, os.Remove(file))
			case "another":
				must(t, os.WriteFile(file, []byte(deviceID(file)+"1"), 0o600))
			}
			next := moveIn(t, cfg)
			next.requireEntries(t, entries)
			if noted, err := os.ReadFile(filepath.Join(next.scratch.dir, "device")); err != nil || string(noted) != deviceID(next.scratch.dir) {
				t.Errorf("the directory has noted the device %q: %v", noted, err)
			}
		})
	}
}

func TestDeviceIDTellsFileSystemsApart(t *testing.T) {
	if memory, proc := deviceID("/dev/shm"), deviceID("/proc"); memory == "" || memory == proc {
		t.Errorf("two file systems have the devices %q and %q", memory, proc)
	}
}
