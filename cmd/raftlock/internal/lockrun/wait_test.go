package lockrun

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
)

func TestWaitEndsAReadThatHangs(t *testing.T) {
	for _, tc := range []struct {
		try        bool
		wait, want time.Duration
	}{
		{wait: time.Millisecond, want: connect.SilentAfter},
		{wait: time.Minute, want: time.Minute},
		{want: time.Hour},
		{try: true, want: 30 * time.Second}, // or each start under cron would leave one more process
	} {
		synctest.Test(t, func(t *testing.T) {
			l, begun := &Lock{try: tc.try, wait: tc.wait}, time.Now()
			_, err := l.dialInTime(t.Context(), func() (client.Client, error) {
				time.Sleep(time.Hour)
				return nil, io.EOF
			})
			e, own := errors.AsType[*exit.Error](err)
			if took := time.Since(begun); took != tc.want || (own && e.Code == exit.NoCluster) != (tc.try || tc.wait > 0) {
				t.Errorf("--try %t, --wait %v: it ended after %v, want %v: %v", tc.try, tc.wait, took, tc.want, err)
			}
			time.Sleep(time.Hour) // the read ends
		})
	}
}

func TestHolderDoesNotReverseALine(t *testing.T) {
	const name = "a\u202eb"
	held := &client.ClientError{Err: client.ErrLockHeld, Details: map[string]string{"owner_id": name}}
	if text := (&Lock{name: "a"}).notAcquired(t.Context(), nil, held).Error(); text == "" || strings.Contains(text, name) {
		t.Errorf("it prints %+q", text)
	}
}
