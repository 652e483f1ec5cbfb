package overview_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/jobrecord"
)

func TestJobRecordsAreNeitherShownNorCountedAsLocks(t *testing.T) {
	inScene(t, func(s scene) {
		for i := range 1010 { // more than a page before the locks, and after them
			s.hold(jobrecord.NewLock(fmt.Sprint("a-shop-", i)), "web-1", time.Hour, 0)
			s.hold(jobrecord.NewLock(fmt.Sprint("z-shop-", i)), "web-1", time.Hour, 0)
		}
		for i := range 120 {
			s.hold(fmt.Sprintf("m-shop-%03d", i), "web-1", time.Hour, 0)
		}
		s.hold("once:done", "web-1", time.Hour, 0)
		time.Sleep(time.Second) // the viewer applies the last entry
		for search, want := range map[string]int{"": 121, "shop": 120, "shop-11": 10, "a-shop": 0, "*:done": 1} {
			v := s.read(search)
			if len(v.Locks) != min(want, 100) || int(v.Matching) != want || v.Held != 121 || want > 0 && jobrecord.IsRecord(v.Locks[0].Name) {
				s.Errorf("%q: %d of %d locks, and %d are held; want %d", search, len(v.Locks), v.Matching, v.Held, want)
			}
		}
	})
}
