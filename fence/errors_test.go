package fence_test

import (
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/fence"
)

func TestStaleErrorNamesTheCureIfTheTokenIsHoursAhead(t *testing.T) {
	token := time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC).UnixMicro()
	for ahead, want := range map[time.Duration]bool{time.Microsecond: false, 59 * time.Minute: false, time.Hour: true, 24 * time.Hour: true} {
		err := &fence.StaleError{Resource: "a", Token: token, Greatest: token + ahead.Microseconds()}
		if strings.Contains(err.Error(), "reset the stored tokens") != want {
			t.Errorf("%v ahead: %v", ahead, err)
		}
	}
}
