package arbitertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/arbiter"
)

func TestMemoryConforms(t *testing.T) {
	Run(t, func(*testing.T) Record {
		m := &Memory{}
		return Record{Open: func() arbiter.Store { return m }, Delete: func() error { m.Delete(); return nil }}
	})
}

// broken is a Memory with one fault.
type broken struct {
	*Memory
	fault         string
	closed        atomic.Bool
	cached        []byte
	cachedVersion string
}

func (b *broken) Close() error {
	b.closed.Store(true)
	return nil
}

func (b *broken) Load(ctx context.Context) ([]byte, string, error) {
	record, version, err := b.Memory.Load(ctx)
	switch {
	case b.fault == "caches":
		if b.cached == nil {
			b.cached, b.cachedVersion = record, version
		}
		return b.cached, b.cachedVersion, err
	case b.fault == "takes an error for no record":
		err = nil
	case b.fault == "has an error for no record" && record == nil:
		err = errors.New("no rows")
	case b.fault == "stays closed" && b.closed.Load():
		err = errors.New("closed")
	}
	return record, version, err
}

func (b *broken) LoadFromPrimary(ctx context.Context) ([]byte, string, arbiter.Primary, error) {
	record, version, err := b.Load(ctx)
	from := arbiter.Primary{ID: "one"}
	switch {
	case b.fault == "has an ID for each store":
		from.ID = fmt.Sprintf("%p", b)
	case b.fault == "has a long ID":
		from.ID = strings.Repeat("i", 65)
	case b.fault == "has other versions with the primary":
		version += "p"
	}
	return record, version, from, err
}

func (b *broken) Swap(ctx context.Context, version string, record []byte) error {
	_, current, _ := b.Memory.Load(ctx)
	switch {
	case b.fault == "ignores the version" && version != "", b.fault == "creates twice" && version == "",
		b.fault == "updates a deleted record" && current == "":
		version = current
	case b.fault == "is not atomic" && version == current:
		time.Sleep(time.Second)
		for ; ; _, current, _ = b.Memory.Load(ctx) {
			if err := b.Memory.Swap(ctx, current, record); !errors.Is(err, arbiter.ErrConflict) {
				return err
			}
		}
	case b.fault == "truncates":
		record = record[:min(len(record), 1<<16)]
	case b.fault == "trims":
		record = bytes.TrimSpace(record)
	case b.fault == "counts from 1 again" && current == "":
		b.mu.Lock()
		b.swaps = 0
		b.mu.Unlock()
	}
	err := b.Memory.Swap(ctx, version, record)
	switch {
	case err != nil && b.fault == "has its own error":
		return errors.New("conflict")
	case err != nil && b.fault == "calls each error a conflict":
		return arbiter.ErrConflict
	}
	return err
}

func (b *broken) Describe() arbiter.Description {
	if b.fault == "has a location for each store" {
		return arbiter.Description{Location: fmt.Sprintf("%p", b)}
	}
	return arbiter.Description{Location: "one", KeepsSecrets: true}
}

// verdict records why a check has failed, or was skipped.
type verdict struct {
	testing.TB
	failure, lack string
}

func verdictOf(t *testing.T, name string, record Record) *verdict {
	v := &verdict{TB: t}
	named := checks()[slices.IndexFunc(checks(), func(c check) bool { return c.name == name })]
	var running sync.WaitGroup
	running.Go(func() { named.run(v, record) })
	running.Wait()
	return v
}

func (v *verdict) Skipf(format string, args ...any) {
	v.lack = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func (v *verdict) Fatalf(format string, args ...any) {
	v.failure = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestChecksFailBrokenStores(t *testing.T) {
	for _, c := range []struct{ fault, check, failure string }{
		{"creates twice", "create", "want ErrConflict"},
		{"has an error for no record", "create", "no rows"},
		{"has its own error", "create", "want ErrConflict"},
		{"ignores the version", "stale version", "want ErrConflict"},
		{"caches", "stale version", `returned "first"`},
		{"truncates", "content", "65536 bytes"},
		{"trims", "content", `returned "x"`},
		{"updates a deleted record", "deletion", "want ErrConflict"},
		{"counts from 1 again", "deletion", "has had the version"},
		{"is not atomic", "one winner", "8 of 8"},
		{"takes an error for no record", "ended context", "and no error"},
		{"calls each error a conflict", "ended context", "although the version was current"},
		{"stays closed", "use after Close", "closed"},
		{"has an ID for each store", "primary", "one server has the IDs"},
		{"has a long ID", "primary", "at most 64 bytes"},
		{"has other versions with the primary", "primary", "but Load returned"},
		{"has a location for each store", "location", "one record has the locations"},
	} {
		t.Run(c.fault, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &Memory{}
				record := Record{Open: func() arbiter.Store { return &broken{Memory: m, fault: c.fault} }, Delete: func() error { m.Delete(); return nil }}
				if v := verdictOf(t, c.check, record); !strings.Contains(v.failure, c.failure) {
					t.Errorf("check %q failed with %q, want %q", c.check, v.failure, c.failure)
				}
			})
		})
	}
}

func TestChecksSayWhatAStoreLacks(t *testing.T) {
	recordOf := func(store arbiter.Store) Record {
		return Record{Open: func() arbiter.Store { return store }, Delete: func() error { return nil }}
	}
	for name, cost := range map[string]string{"primary": "two holders", "work": "500 jobs", "location": "100 s", "secrets": "need a Secret"} {
		if v := verdictOf(t, name, recordOf(&Memory{})); !strings.Contains(v.lack, cost) {
			t.Errorf("check %q says %q, want %q", name, v.lack, cost)
		}
	}
	for _, name := range []string{"primary", "location", "secrets"} {
		if v := verdictOf(t, name, recordOf(&broken{Memory: &Memory{}})); v.lack+v.failure != "" {
			t.Errorf("check %q says %q of a store that has that part", name, v.lack+v.failure)
		}
	}
}
