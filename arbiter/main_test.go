package arbiter_test

import (
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock/arbiter"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantText(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got error %v, want one with %q", err, text)
	}
}

// wantInvalid checks that each method of the store reports the same fault.
func wantInvalid(t *testing.T, store arbiter.Store, text string) {
	t.Helper()
	wantText(t, arbiter.Describe(store).Invalid, text)
	_, _, err := store.Load(t.Context())
	wantText(t, err, text)
	wantText(t, store.Swap(t.Context(), "", []byte("first")), text)
}
