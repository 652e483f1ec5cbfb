package nodebackend

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/serve/monitor"
)

func TestHistoryNotesOlderMembers(t *testing.T) {
	for _, c := range []struct {
		answer string
		err    error
		older  bool
	}{
		{answer: `{"role": "Follower"}`, older: true},
		{answer: `{"role": "Follower", "diagnostics": 1}`},
		{err: context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := startAlone(t, 3)
			m.cfg.AskPeer = func(context.Context, string) ([]byte, error) { return []byte(c.answer), c.err }
			m.cfg.Monitor = monitor.New(monitor.Config{
				Name: "n1", Life: m.life, Recorder: observe.New(m.life.Clock, m.life.Logger), Leader: func() (string, string) { return "n1", "" },
			})
			m.currentSurvey(&membership.Roster{Members: []membership.Member{{Name: "n2", Node: 2}}}) // GetHistory shares it
			history, err := newBackend(m).GetHistory(t.Context())
			if err != nil || strings.Contains(fmt.Sprint(history.Notes), "older version") != c.older {
				t.Errorf("%+v: the history is %v, and the error %v", c, history, err)
			}
		})
	}
}
