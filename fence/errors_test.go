package fence_test

import (
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/fence"
)

func TestStaleErrorNamesTheCureForAnotherService(t *testing.T) {
	for ahead, want := range map[time.Duration]bool{time.Microsecond: false, time.Millisecond: true, 24 * time.Hour: true} {
		err := &fence.StaleError{Resource: "a", Token: 1, Greatest: 1 + ahead.Microseconds()}
		if strings.Contains(err.Error(), "fence.WithTable") != want {
			t.Errorf("%v ahead: %v", ahead, err)
		}
	}
}

func TestStaleErrorNamesTheCureIfTheTokenIsHoursAhead(t *testing.T) {
	token := time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC).UnixMicro()
	for ahead, want := range map[time.Duration]bool{time.Microsecond: false, 59 * time.Minute: false, time.Hour: true, 24 * time.Hour: true} {
		err := &fence.StaleError{Resource: "a", Token: token, Greatest: token + ahead.Microseconds()}
		if strings.Contains(err.Error(), "reset the stored tokens") != want || strings.Contains(err.Error(), "in a test") != want {
			t.Errorf("%v ahead: %v", ahead, err)
		}
	}
}
