package overview_test

import (
	"fmt"
	"testing"
	"time"
)

func TestViewIsBoundedAndBeginsWithTheLongestQueue(t *testing.T) {
	inScene(t, func(s scene) {
		for i := range 120 {
			s.hold(fmt.Sprintf("device-%03d", i), "fleet", time.Hour, 0)
		}
		s.hold("y", "web-1", time.Hour, 1)
		s.hold("z", "web-1", time.Hour, 12)
		v := s.read("")
		if first := v.Locks[0]; len(v.Locks) != 100 || v.Matching != 122 || first.Name != "z" || len(first.Queue) != 10 || first.Waiters != 12 {
			s.Errorf("%d of %d locks, the first is %+v", len(v.Locks), v.Matching, first)
		}
		for search, want := range map[string]int{"ice-11": 10, "device-?19": 2, "ice-?19": 0, "y": 1} {
			if got := len(s.read(search).Locks); got != want {
				s.Errorf("%q finds %d locks, want %d", search, got, want)
			}
		}
	})
}
