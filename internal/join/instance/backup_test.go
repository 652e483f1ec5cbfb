package instance

import (
	"bytes"
	"context"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/adapter/logstate"
	"github.com/raftlock/raftlock/internal/join/protocol"
)

func TestBackupWorksWithoutAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWreck(t)
		for _, before := range []func(){func() {}, func() { w.restart(w.left[0]) }, func() { w.begin(protocol.StepPromise) }} {
			before()
			time.Sleep(2 * time.Second)
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			var file bytes.Buffer
			current, err := operatorAt(w.left[1]).Backup(ctx, &file)
			cancel()
			w.check(err)
			s, err := logstate.ReadSnapshot(&file)
			if w.check(err); current || s.Table.HeldCount() != 1 {
				t.Errorf("the backup has %d locks, and is called current: %t", s.Table.HeldCount(), current)
			}
		}
	})
}

func TestBackupComesFromTheLeader(t *testing.T) {
	for alone := range 2 { // the leader, and a follower
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			all := leaderFirst(s.found("a", "b", "c"))
			others := slices.Delete(slices.Clone(all), alone, alone+1)
			s.cutOff(all[alone], others...)
			if current, err := operatorAt(all[alone]).Backup(s.within(time.Minute), io.Discard); err != nil || current {
				t.Errorf("right after the cut, its backup is called current: %t, %v", current, err)
			}
			time.Sleep(3 * time.Second)
			s.hold(others[0], "late")
			o := s.operator()
			o.Addresses, o.Lookup = []string{all[alone].address(), others[0].address(), others[1].address()}, nil
			var file bytes.Buffer
			current, err := o.Backup(s.within(time.Minute), &file)
			s.check(err)
			state, err := logstate.ReadSnapshot(&file)
			if s.check(err); !current || state.Table.HeldCount() != 1 {
				t.Errorf("the backup has %d locks, and is called current: %t", state.Table.HeldCount(), current)
			}
		})
	}
}
