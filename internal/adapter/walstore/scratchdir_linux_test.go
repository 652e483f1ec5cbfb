package walstore

import (
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/storagetest"
)

// newLinuxMachine has a boot ID, and a place for mirrors.
func newLinuxMachine(tb testing.TB) *ScratchConfig {
	cfg := newMachine(tb)
	cfg.Boot, cfg.Memory = "first", filepath.Join(filepath.Dir(cfg.Places[0]), "shm")
	return cfg
}

func (p *tenant) syncsItsLog() bool {
	return !reflect.ValueOf(p.store.wal).Elem().FieldByName("unsafeNoSync").Bool()
}

func TestOnlyASyncedLogIsAdoptedAfterAReboot(t *testing.T) {
	for name, c := range map[string]struct {
		boot   string
		alone  []bool
		synced bool
	}{
		"beside others":     {"first", []bool{false}, false},
		"alone":             {"first", []bool{true}, true},
		"alone again":       {"first", []bool{false, true}, true},
		"no longer alone":   {"first", []bool{false, true, false}, false},
		"without a boot ID": {"", []bool{false}, true},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := newLinuxMachine(t)
			cfg.Boot = c.boot
			p := startMember(t, cfg)
			for i, alone := range c.alone {
				must(t, p.SetAlone(alone))
				p.write(t, uint64(3+i), "more")
			}
			written := 1 + len(c.alone)
			for range 2 { // a crash of the process changes nothing
				if p.syncsItsLog() != c.synced {
					t.Fatalf("it syncs its log: %v", !c.synced)
				}
				p.crash()
				p = moveIn(t, cfg)
				p.requireEntries(t, written)
				written++
				p.write(t, uint64(1+written), "more")
			}
			p.crash()
			cfg.Boot = "second"
			if !c.synced {
				written = 0
			}
			moveIn(t, cfg).requireEntries(t, written)
		})
	}
}

func TestUnsyncedLogIsNotAdoptedWithoutProofOfTheSameBoot(t *testing.T) {
	for name, lose := range map[string]func(*ScratchConfig, *tenant){
		"the boot ID is hidden": func(cfg *ScratchConfig, _ *tenant) { cfg.Boot = "" },
		"the mark is removed":   func(_ *ScratchConfig, p *tenant) { _ = os.Remove(filepath.Join(p.scratch.dir, scratchSync)) },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := newLinuxMachine(t)
			p := startMember(t, cfg)
			must(t, p.SetAlone(false))
			p.crash()
			lose(cfg, p)
			moveIn(t, cfg).requireEntries(t, 0)
		})
	}
}

func TestKeptLogIsAdoptedAfterAReboot(t *testing.T) {
	cfg := newLinuxMachine(t)
	p := startMember(t, cfg)
	must(t, p.SetAlone(false))
	p.write(t, 3, "unsynced")
	p.stop(t, true)
	cfg.Boot = "second"
	moveIn(t, cfg).requireEntries(t, 2)
}

func TestMarksKeepTheirFormat(t *testing.T) {
	p := startMember(t, newLinuxMachine(t))
	for alone, want := range map[bool]string{true: "1 synced\n", false: "1 unsynced first\n"} {
		must(t, p.SetAlone(alone))
		if got, err := os.ReadFile(filepath.Join(p.scratch.dir, "sync")); string(got) != want {
			t.Errorf("%q, %v", got, err)
		}
	}
}

func TestSystemdTmpfilesSparesALivingProcess(t *testing.T) {
	if _, err := exec.LookPath("systemd-tmpfiles"); err != nil {
		t.Skip(err)
	}
	cfg := newLinuxMachine(t)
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
	p := startMember(t, newLinuxMachine(t))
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
	cfg := newLinuxMachine(t)
	must(t, os.WriteFile(cfg.Memory, nil, 0o600))
	p := startMember(t, cfg)
	storagetest.Commit(t, p.storage, storagetest.Meta(2, 2), "small")
	before := p.store.wal
	if must(t, p.storage.SaveSnapshot(storagetest.Meta(2, 2))); p.store.wal != before {
		t.Error("the log was opened anew")
	}
}
