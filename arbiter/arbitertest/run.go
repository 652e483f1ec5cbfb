package arbitertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode"

	"github.com/raftlock/raftlock/arbiter"
)

// A Record is the place of one record that does not exist yet.
type Record struct {
	// Open returns a store for the record, as each instance of a cluster would make one.
	Open func() arbiter.Store
	// Delete removes the record, as an operator might.
	Delete func() error
}

// Run checks the contract of [arbiter.Store] in subtests. It calls newRecord once for each.
// If the store is an [arbiter.PrimaryStore], an [arbiter.WorkStore] or an [arbiter.DescribedStore], Run checks
// those contracts too. Its primary must not change meanwhile. For each part that the store lacks, Run skips
// a subtest, and says what that costs. go test -v shows those messages.
func Run(t *testing.T, newRecord func(t *testing.T) Record) {
	t.Helper()
	for _, c := range checks() {
		t.Run(c.name, func(t *testing.T) { c.run(t, newRecord(t)) })
	}
}

const checkTimeout = 2 * time.Minute

type check struct {
	name string
	body func(*trial)
}

func checks() []check {
	return []check{
		{"create", checkCreate},
		{"stale version", checkStaleVersion},
		{"content", checkContent},
		{"deletion", checkDeletion},
		{"one winner", checkOneWinner},
		{"ended context", checkEndedContext},
		{"use after Close", checkUseAfterClose},
		{"primary", checkPrimary},
		{"work", checkWork},
		{"location", checkLocation},
		{"secrets", checkSecrets},
	}
}

// trial has two stores for one record, so that a cache in either shows.
type trial struct {
	testing.TB
	Record
	ctx      context.Context
	a, b     arbiter.Store
	versions map[string]bool
}

func (c check) run(tb testing.TB, r Record) {
	if r.Open == nil || r.Delete == nil {
		tb.Fatal("the Record needs both Open and Delete")
	}
	ctx, cancel := context.WithTimeout(tb.Context(), checkTimeout)
	defer cancel()
	t := &trial{TB: tb, Record: r, ctx: ctx, a: r.Open(), b: r.Open(), versions: map[string]bool{}}
	defer t.close()
	c.body(t)
}

func (t *trial) close() {
	for _, store := range []arbiter.Store{t.a, t.b} {
		if closer, ok := arbiter.As[io.Closer](store); ok {
			if err := closer.Close(); err != nil {
				t.Errorf("Close: %v", err)
			}
		}
	}
}

// want checks that both stores load the record, and returns its version. "" stands for no record.
func (t *trial) want(record string) string {
	t.Helper()
	var versions [2]string
	for i, store := range []arbiter.Store{t.b, t.a} {
		got, version, err := store.Load(t.ctx)
		if err != nil {
			t.Fatalf("Load: %v", err)
		}
		if string(got) != record || (got == nil) != (record == "") || (version == "") != (record == "") {
			t.Fatalf("Load returned %.60q (%d bytes) with version %q, want %.60q (%d bytes)", got, len(got), version, record, len(record))
		}
		versions[i] = version
	}
	if versions[0] != versions[1] {
		t.Fatalf("one record has the versions %q and %q", versions[0], versions[1])
	}
	return versions[0]
}

// written is like want, for a record that was just written.
func (t *trial) written(record string) string {
	t.Helper()
	version := t.want(record)
	if t.versions[version] {
		t.Fatalf("the record has had the version %q before", version)
	}
	t.versions[version] = true
	return version
}

func (t *trial) swap(version, record string) string {
	t.Helper()
	if err := t.a.Swap(t.ctx, version, []byte(record)); err != nil {
		t.Fatalf("Swap with the current version %q: %v", version, err)
	}
	return t.written(record)
}

// refuse checks that a Swap with the version changes nothing.
func (t *trial) refuse(version, current string) {
	t.Helper()
	before := t.want(current)
	if err := t.b.Swap(t.ctx, version, []byte("refused after "+before+version)); !errors.Is(err, arbiter.ErrConflict) {
		t.Fatalf("Swap with version %q returned %v, want ErrConflict because the version is %q", version, err, before)
	}
	if after := t.want(current); after != before {
		t.Fatalf("a refused Swap changed the version from %q to %q", before, after)
	}
}

func checkCreate(t *trial) {
	t.want("")
	t.swap("", "first")
	t.refuse("", "first")
}

func checkStaleVersion(t *trial) {
	first := t.swap("", "first")
	second := t.swap(first, "second")
	t.refuse(first, "second")
	t.swap(second, "third")
	t.refuse(first, "third")
	t.refuse(second, "third")
}

func checkContent(t *trial) {
	version := ""
	for _, record := range []string{
		"x", "X", " x \n", `'; -- "\x41" \\ $1 ? %s <&>`, "\x01\t\r\n\x7f é 鍵 🔒 \u2028",
		"é, and the same end", "è, and the same end", "the same end", "at the same end",
		strings.Repeat("a", arbiter.MaxRecordBytes), strings.Repeat("\x01", arbiter.MaxRecordBytes), "short again",
	} {
		version = t.swap(version, record)
	}
}

func checkDeletion(t *trial) {
	first := t.swap("", "first")
	if err := t.Delete(); err != nil {
		t.Fatalf("Delete: %v", err)
	}
	t.refuse(first, "")
	t.swap("", "second")
	t.refuse(first, "second")
}

// checkOneWinner races for the creation in its first round, and for an update in the others.
func checkOneWinner(t *trial) {
	const rounds, writers = 10, 8
	version := ""
	for round := range rounds {
		record := func(writer int) string { return fmt.Sprintf("round %d, writer %d", round, writer) }
		var errs [writers]error
		var all sync.WaitGroup
		for i := range writers {
			store := []arbiter.Store{t.a, t.b}[i%2]
			all.Go(func() { errs[i] = store.Swap(t.ctx, version, []byte(record(i))) })
		}
		all.Wait()
		var winners []int
		for i, err := range errs {
			if err == nil {
				winners = append(winners, i)
			} else if !errors.Is(err, arbiter.ErrConflict) {
				t.Fatalf("a concurrent Swap returned %v, want nil or ErrConflict", err)
			}
		}
		if len(winners) != 1 {
			t.Fatalf("%d of %d concurrent Swaps with version %q succeeded, want 1", len(winners), writers, version)
		}
		version = t.written(record(winners[0]))
	}
}

func checkEndedContext(t *trial) {
	version := t.swap("", "first")
	ended, cancel := context.WithCancel(t.ctx)
	cancel()
	if record, _, err := t.a.Load(ended); err == nil && string(record) != "first" {
		t.Fatalf("Load with an ended context returned %.60q and no error", record)
	}
	switch err := t.a.Swap(ended, version, []byte("second")); {
	case err == nil:
		t.written("second")
	case errors.Is(err, arbiter.ErrConflict):
		t.Fatalf("Swap with an ended context returned %v, although the version was current", err)
	}
	if _, _, err := t.a.Load(t.ctx); err != nil {
		t.Fatalf("Load after a call with an ended context: %v", err)
	}
}

func checkUseAfterClose(t *trial) {
	version := t.swap("", "first")
	t.close()
	t.close()
	t.swap(version, "second")
}

func checkPrimary(t *trial) {
	const cost = "recoveries are slower, and a failover of the store that loses writes can give a lock two holders"
	var first *arbiter.Primary
	check := func(record, version string) {
		for _, store := range []arbiter.Store{t.a, t.b} {
			primary, ok := arbiter.As[arbiter.PrimaryStore](store)
			if !ok {
				t.Skipf("the store is no arbiter.PrimaryStore: %s", cost)
			}
			from := t.loadFrom(primary, record, version)
			first = cmp.Or(first, &from)
			if from.ID != first.ID {
				t.Fatalf("one server has the IDs %q and %q", first.ID, from.ID)
			}
		}
	}
	check("", "")
	version := t.swap("", "first")
	check("first", version)
	t.close()
	check("second", t.swap(version, "second"))
	if first.ID == "" {
		t.Skipf("the store's primary has no ID: %s", cost)
	}
}

func (t *trial) loadFrom(store arbiter.PrimaryStore, record, version string) arbiter.Primary {
	t.Helper()
	got, gotVersion, from, err := store.LoadFromPrimary(t.ctx)
	if err != nil {
		t.Fatalf("LoadFromPrimary: %v", err)
	}
	if string(got) != record || (got == nil) != (record == "") || gotVersion != version {
		t.Fatalf("LoadFromPrimary returned %.60q with version %q, but Load returned %q with version %q", got, gotVersion, record, version)
	}
	if len(from.ID) > 64 || strings.ContainsFunc(from.ID, func(r rune) bool { return r > unicode.MaxASCII }) {
		t.Fatalf("the primary's ID is %.100q, want at most 64 bytes of ASCII", from.ID)
	}
	return from
}
