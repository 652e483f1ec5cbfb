package arbitertest

import (
	"errors"

	"github.com/raftlock/raftlock/arbiter"
)

// checkWork writes two rows through one store, and reads them through the other.
func checkWork(t *trial) {
	writer, hasRows := arbiter.As[arbiter.WorkStore](t.a)
	if !hasRows {
		t.Skipf("the store is no arbiter.WorkStore: it has room for only 500 jobs, or about 1 000 records of Once, and then new work is refused")
	}
	reader, _ := arbiter.As[arbiter.WorkStore](t.b)
	record := t.swap("", "record")
	for row, content := range []string{"first", "second"} {
		t.wantRow(reader, row, "", "")
		version, err := writer.SwapWork(t.ctx, row, "", []byte(content))
		if err != nil || version == "" {
			t.Fatalf("SwapWork of the new row %d returned version %q and %v", row, version, err)
		}
		if _, err := writer.SwapWork(t.ctx, row, "", []byte("late")); !errors.Is(err, arbiter.ErrConflict) {
			t.Fatalf("SwapWork with a stale version returned %v, want ErrConflict", err)
		}
		t.wantRow(reader, row, content, version)
	}
	if t.want("record") != record {
		t.Fatal("SwapWork has changed the version of the record")
	}
}

// wantRow checks the last row. The version "" stands for a missing one.
func (t *trial) wantRow(store arbiter.WorkStore, row int, content, version string) {
	t.Helper()
	if got, err := store.WorkVersion(t.ctx, row); err != nil || got != version {
		t.Fatalf("WorkVersion of row %d returned %q and %v, want %q", row, got, err, version)
	}
	work, versions, err := store.LoadWork(t.ctx, row)
	isRight := len(work) == 0
	if version != "" {
		isRight = len(work) == 1 && len(versions) == 1 && string(work[0]) == content && versions[0] == version
	}
	if err != nil || !isRight {
		t.Fatalf("LoadWork from row %d returned %q with versions %q and %v, want %q with version %q", row, work, versions, err, content, version)
	}
}
