package embed

import (
	"context"
	"crypto/fips140"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/arbitertest"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/join/instance"
	"github.com/raftlock/raftlock/internal/testutil/testwait"
)

// database is a store that says of itself what a SQLite store does.
type database struct {
	*arbitertest.Memory
	location string
}

func newDatabase(t *testing.T) database { return database{new(arbitertest.Memory), t.TempDir()} }

func (d database) Describe() arbiter.Description {
	return arbiter.Description{KeepsSecrets: true, Local: true, Location: d.location}
}

func (d database) text(t *testing.T) string {
	data, _, err := d.Load(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// generatedSecret reads it from the instance's data directory.
func generatedSecret(t *testing.T, m *Member) string {
	text, err := os.ReadFile(filepath.Join(m.scratch.Dir(), "instance", "state.json"))
	if err != nil {
		t.Fatal(err)
	}
	return string(regexp.MustCompile(secret.Prefix + `\w+`).Find(text))
}

// useCache makes a new directory the user's cache, and returns the place of the default data directories.
func useCache(t *testing.T) string {
	home := t.TempDir()
	for _, variable := range []string{"HOME", "XDG_CACHE_HOME", "LocalAppData"} {
		t.Setenv(variable, home)
	}
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	return walstore.ThisMachine().Places[0]
}

// onlyArbiter has a short grace period, for a quick bootstrap.
func onlyArbiter(d database) Config {
	return Config{Arbiter: d, ArbiterGrace: 10 * time.Second, LeaveTimeout: 2 * time.Second}
}

func startAll(t *testing.T, configs ...Config) (all []*Member) {
	t.Helper()
	for _, cfg := range configs {
		m, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = m.Close() })
		all = append(all, m)
	}
	for _, m := range all {
		select {
		case <-m.Ready():
		case <-time.After(2 * time.Minute):
			t.Fatal(m.core.notReady(context.DeadlineExceeded))
		}
	}
	return all
}

func TestArbiterAloneMakesOneClusterWithTLS(t *testing.T) {
	place, db := useCache(t), newDatabase(t)
	all := startAll(t, onlyArbiter(db), onlyArbiter(db), onlyArbiter(db))
	for n, m := range all {
		_, err := m.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "one", ClientID: m.Name(), TTL: time.Hour})
		if n == 0 && err != nil || n > 0 && !errors.Is(err, client.ErrLockHeld) || !isLoopback(m.PeerAddr()) {
			t.Errorf("instance %d at %s: %v", n, m.PeerAddr(), err)
		}
	}

	if record := db.text(t); strings.Contains(record, secret.Prefix) {
		t.Errorf("the record has a secret: %s", record)
	}
	for text, admitted := range map[string]bool{generatedSecret(t, all[2]): true, secret.New(): false, "": false} {
		for _, m := range all {
			limit := 300 * time.Millisecond
			if admitted {
				limit = time.Minute
			}
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			cfg := client.Config{Endpoints: []string{m.ClientAddr()}}
			if keys, err := secret.Parse(text); err == nil {
				cfg.TLS = keys.TLS()
			}
			remote, err := client.Dial(cfg)
			if err == nil {
				_, err = remote.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "one"})
				_ = remote.Close()
			}
			if cancel(); (err == nil) != admitted {
				t.Errorf("a client that is admitted (%v) has %v", admitted, err)
			}
		}
	}

	one, err := all[0].Client().GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "one"})
	if err == nil { // the last voter would keep its directory for it
		_, err = all[0].Client().Release(t.Context(), &client.ReleaseRequest{LockID: "one", ClientID: one.OwnerID, Version: one.Version})
	}
	if err != nil {
		t.Fatal(err)
	}
	for left := len(all); left >= 0; left-- {
		if dirs, err := filepath.Glob(filepath.Join(place, "v2-*")); err != nil || len(dirs) != left {
			t.Fatalf("%d instances have the directories %v: %v", left, dirs, err)
		}
		if left > 0 {
			_ = all[left-1].Close() // it may take too long on a busy machine
			<-all[left-1].closed
		}
	}
	if files, err := os.ReadDir(place); err != nil || len(files) > 0 {
		t.Errorf("the instances have left %v: %v", files, err)
	}
}

// The test repeats itself in a process in that mode. There, the goroutines of one instance are exempt from it.
func TestRolloutsTurnStrictFIPSModeOffAndOn(t *testing.T) {
	if !fips140.Enforced() {
		t.Parallel()
		strict := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		strict.Env = append(os.Environ(), "GODEBUG=fips140=only")
		if out, err := strict.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	useCache(t)
	db := newDatabase(t)
	running := startAll(t, onlyArbiter(db))[0]
	generated := generatedSecret(t, running)
	replace := func() {
		next := startAll(t, onlyArbiter(db))[0]
		_ = running.Close() // it may take too long on a busy machine
		running = next
		_, err := next.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: next.Name(), ClientID: "holder"})
		if err != nil || generatedSecret(t, next) != generated {
			t.Fatalf("the new instance has another secret, or no lock: %v", err)
		}
	}
	fips140.WithoutEnforcement(replace)
	testwait.Until(t, time.Minute, 50*time.Millisecond, "the record takes any key", func() bool { return !strings.Contains(db.text(t), "needs_p256") })
	replace()
}

func TestSecretOfOnesOwnTakesOverWithTheFinishedWork(t *testing.T) {
	useCache(t)
	db := newDatabase(t)
	once := func(m *Member) bool {
		ran, err := client.Once(t.Context(), m.Client(), "report", time.Hour, func(context.Context, int64) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		return ran
	}
	running := startAll(t, onlyArbiter(db))[0]
	once(running)

	cfg := onlyArbiter(db)
	cfg.Secret = secret.New()
	next, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer next.Close()
	testwait.Until(t, time.Minute, 50*time.Millisecond, "it says what to do", func() bool {
		return strings.Contains(next.core.notReady(context.DeadlineExceeded).Error(), "stop all running instances")
	})
	_ = running.Close()
	if <-next.Ready(); once(next) || strings.Contains(db.text(t), "admission") {
		t.Errorf("the work has run again, or the record admits newcomers: %s", db.text(t))
	}
}

func TestRestartAdoptsOnlyItsPredecessorsDirectory(t *testing.T) {
	if place := useCache(t); !slices.Contains(walstore.ThisMachine().Reliable, place) {
		t.Skip("no directory is adopted in", place)
	}
	db := newDatabase(t)
	first := startAll(t, onlyArbiter(db))[0]
	state, err := os.ReadFile(filepath.Join(first.scratch.Dir(), "instance", "state.json"))
	if err != nil {
		t.Fatal(err)
	}
	// kill leaves a directory with the same state, as a dead process would.
	kill := func() {
		cfg := onlyArbiter(db)
		a := &assembly{Member: new(Member), cfg: &cfg}
		disk, err := a.openDisk()
		if err != nil {
			t.Fatal(err)
		}
		written := os.WriteFile(filepath.Join(cfg.DataDir, "instance", "state.json"), state, 0o600)
		if err := errors.Join(written, disk.(instance.ScratchDisk).Keep(), disk.Close(), a.scratch.Close()); err != nil {
			t.Fatal(err)
		}
	}
	adopted := func(d database) bool {
		cfg := onlyArbiter(d)
		a := &assembly{Member: new(Member), cfg: &cfg}
		if err := a.openScratch(); err != nil {
			t.Fatal(err)
		}
		defer a.scratch.Close()
		if cfg.DataDir == first.scratch.Dir() {
			t.Fatal("it has taken the directory of a living process")
		}
		return walstore.HasInstance(cfg.DataDir)
	}
	for name, c := range map[string]struct {
		database
		want bool
	}{
		"the same database": {db, true}, "a copy": {database{db.Memory, "elsewhere"}, false},
		"a new one in its place": {database{new(arbitertest.Memory), db.location}, false},
	} {
		if kill(); adopted(c.database) != c.want {
			t.Errorf("%s: adopted is not %v", name, c.want)
		}
	}
}

func TestArbiterAloneNeedsOnlySharedMemory(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	db := newDatabase(t)
	for _, variable := range []string{"HOME", "XDG_CACHE_HOME", "LocalAppData", "TMPDIR", "TMP", "CACHE_DIRECTORY", "STATE_DIRECTORY"} {
		t.Setenv(variable, file)
	}
	m, err := Open(onlyArbiter(db))
	if err == nil {
		defer m.Close()
	}
	if place := walstore.ThisMachine().LastResort; place == "" {
		if !strings.Contains(fmt.Sprint(err), "RAFTLOCK_DATA_DIR") {
			t.Errorf("without shared memory: %v", err)
		}
	} else if err != nil || !strings.HasPrefix(m.scratch.Dir(), place) {
		t.Errorf("the directory is not in %s: %v", place, err)
	}
}

func TestArbiterAloneNamesWhatIsMissing(t *testing.T) {
	db := newDatabase(t)
	for want, cfg := range map[string]Config{
		"Secret: is required without Join":       {Arbiter: new(arbitertest.Memory)},
		"replaces InitialCluster and Standalone": {Arbiter: db, Standalone: true, Name: "one"},
		"Join: is required with your own":        {Arbiter: db, PeerTLS: &tls.Config{Certificates: make([]tls.Certificate, 1)}},
	} {
		if _, err := Open(cfg); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v lacks %q", err, want)
		}
	}
}

// outage is a database that can go down.
type outage struct {
	database
	isDown *atomic.Bool
}

func (o outage) Swap(ctx context.Context, version string, record []byte) error {
	if o.isDown.Load() {
		return errors.New("down")
	}
	return o.database.Swap(ctx, version, record)
}

func TestOnlyVoterThatStopsWithoutItsArbiterLeavesItsLog(t *testing.T) {
	useCache(t)
	db := outage{newDatabase(t), new(atomic.Bool)}
	cfg := onlyArbiter(db.database)
	cfg.Arbiter = db
	first := startAll(t, cfg)[0]
	lock, err := first.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "kept", ClientID: "holder"})
	db.isDown.Store(true)
	if err := errors.Join(err, first.Close()); err != nil {
		t.Fatal(err)
	}
	db.isDown.Store(false)
	next := startAll(t, cfg)[0].Client()
	if _, err := next.Release(t.Context(), &client.ReleaseRequest{LockID: "kept", ClientID: "holder", Version: lock.Lock.Version}); err != nil {
		t.Error(err)
	}
}
