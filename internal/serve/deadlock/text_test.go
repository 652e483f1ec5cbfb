package deadlock_test

import (
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/serve/deadlock"
	"github.com/raftlock/raftlock/pb"
)

func TestAdviceFitsTheCycle(t *testing.T) {
	for cycle, want := range map[string]struct{ order, release bool }{
		"ab ba":    {order: true},
		"aa":       {release: true},
		"aa aa":    {release: true},
		"aa ab ba": {order: true, release: true},
	} {
		d := new(pb.Deadlock)
		for link := range strings.FieldsSeq(cycle) {
			d.Links = append(d.Links, &pb.Deadlock_Link{LockId: link[:1], WaitsFor: link[1:]})
		}
		if got := deadlock.Advice(d); strings.Contains(got, "same order") != want.order || strings.Contains(got, "release a lock before") != want.release {
			t.Errorf("%s: %s", cycle, got)
		}
	}
}
