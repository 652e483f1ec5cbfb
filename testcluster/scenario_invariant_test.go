package testcluster_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// withInvariant reads the store through Step, which must not count as a step of the service.
func withInvariant(bug bool, checks *int) func(*testing.T, *testcluster.Scenario) {
	return func(t *testing.T, s *testcluster.Scenario) {
		db := &database{}
		s.Invariant(func() (err error) {
			*checks++
			_ = db.transact(context.Background(), 0, func() {
				if db.value != db.want {
					err = fmt.Errorf("%s: it is %d, want %d", corrupted, db.value, db.want)
				}
			})
			return err
		})
		s.Run(2, func(ctx context.Context, p *testcluster.Process) error {
			return repeat(ctx, func() {
				_ = client.Do(ctx, p.Client(), "counter", func(ctx context.Context, token int64) error {
					return db.increment(ctx, unless(bug, token), unless(bug, token))
				})
			})
		})
	}
}

func TestInvariantIsCheckedAfterAStep(t *testing.T) {
	testsize.FullOnly(t)
	var checks int
	if testcluster.Explore(t, withInvariant(false, &checks), brief()...); checks == 0 {
		t.Error("the invariant was never checked")
	}
	skipUnderRace(t)
	out, _ := exploreInChild(t, "invariant", "default")
	wantOutput(t, out, `STALE step .*under "counter" with token \d+ \(EXPIRED\)`, `VIOLATES an invariant: "`+corrupted+`.*\n\s*\n\s*Repeat it`)
}
