package grantinfo

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
)

func wantLocks(t *testing.T, token int64, name string, want ...string) {
	t.Helper()
	if got := LocksWith(token, []string{name}); !slices.Equal(got, want) {
		t.Errorf("token %d with %q has the locks %q, want %q", token, name, got, want)
	}
}

func TestClustersWithTheSameToken(t *testing.T) {
	NewSet(1, []string{"a", "b"}, "first").End(nil)
	NewSet(1, []string{"b", "c"}, "second").End(nil)
	wantLocks(t, 1, "a", "a", "b")
	wantLocks(t, 1, "b", "a", "b", "b", "c")
	wantLocks(t, 1, "row")
	wantLocks(t, 2, "a")
	Forget("first")
	wantLocks(t, 1, "b", "b", "c")
	Forget("second")
}

func TestOnlyOldSetsThatNobodyHasAreForgotten(t *testing.T) {
	defer Forget(t)
	kept := NewSet(1, []string{"a", "b"}, t)
	kept.End(nil)
	const last = 2 * endedBytes / bytesPerSet
	for token := int64(2); token <= last; token++ {
		NewSet(token, []string{"a", fmt.Sprint("b", token)}, t).End(nil)
	}
	runtime.GC()
	wantLocks(t, 1, "a", "a", "b")
	wantLocks(t, 2, "a")
	wantLocks(t, last-20_000, "a", "a", fmt.Sprint("b", last-20_000))
	for known := last; known > endedBytes/bytesPerSet; runtime.GC() { // until the cleanups have run
		table.RLock()
		known = len(table.byToken)
		table.RUnlock()
	}
	runtime.KeepAlive(kept)
}
