package testcluster_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/testcluster"
)

// failing is a test that has failed, and what it was told.
type failing struct {
	*testing.T
	told strings.Builder
}

func (f *failing) Failed() bool { return true }
func (f *failing) Logf(format string, args ...any) {
	fmt.Fprintf(&f.told, format+"\n", args...)
}

// A test that fails is told the seed.
func TestFailureTellsTheSeed(t *testing.T) {
	f := &failing{}
	t.Run("failing", func(t *testing.T) {
		f.T = t
		testcluster.New(f, 1, testcluster.WithSeed(4711))
	})
	if !strings.Contains(f.told.String(), "testcluster.New(t, 1, testcluster.WithSeed(4711))") {
		t.Errorf("it was told: %s", &f.told)
	}
}
