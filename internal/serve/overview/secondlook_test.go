package overview_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/statustext"
	"github.com/raftlock/raftlock/internal/serve/overview"
)

// staged shows a healthy cluster as one in which a member leaves, or another one does not answer.
type staged struct {
	overview.Source
	leaves               string
	silent               string
	silentFrom, silentTo time.Time
	isClosed             atomic.Bool // then the asked member leaves, and lists nothing
}

func (s *staged) GetStatus(ctx context.Context, req *client.GetStatusRequest) (*client.ClusterStatus, error) {
	status, err := s.Source.GetStatus(ctx, req)
	if err != nil {
		return nil, err
	}
	for _, m := range status.Members {
		if m.Name == s.leaves || s.isClosed.Load() && m.Name == status.RaftStatus.NodeID {
			m.Conditions = &client.Conditions{Transition: statustext.Leaving}
		}
		if now := time.Now(); m.Name == s.silent && !now.Before(s.silentFrom) && now.Before(s.silentTo) {
			m.Answers = false
		}
	}
	return status, nil
}

func (s *staged) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	if s.isClosed.Load() {
		return nil, client.ErrClientClosed
	}
	return s.Source.GetLocks(ctx, req)
}

// firstAlarm follows a source for 5 s, and returns when its state was first not "ok", or 0.
func firstAlarm(t *testing.T, from overview.Source) time.Duration {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	begun := time.Now()
	for v := range overview.Follow(ctx, from, "") {
		if v.State != overview.OK {
			return time.Since(begun)
		}
	}
	return 0
}

func TestOnlyAPlannedChangeGetsASecondLook(t *testing.T) {
	const ms = time.Millisecond
	for about, c := range map[string]struct {
		isPlanned   bool
		lasts, want time.Duration // the silence begins after 900 ms
	}{
		"a moment in a change": {true, 400 * ms, 0},
		"a crash in a change":  {true, time.Hour, 1500 * ms},
		"a crash":              {false, time.Hour, 1000 * ms},
	} {
		t.Run(about, func(t *testing.T) {
			inScene(t, func(s scene) {
				time.Sleep(time.Second)
				from := &staged{Source: s.Node(s.leader).Client(), silent: name(s.third), silentFrom: time.Now().Add(900 * ms)}
				if from.silentTo = from.silentFrom.Add(c.lasts); c.isPlanned {
					from.leaves = name(s.viewer)
				}
				if got := firstAlarm(s.T, from); got.Round(100*ms) != c.want {
					s.Errorf("the first alarm came after %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestListingThatFailsWaitsForTheNextStatus(t *testing.T) {
	inScene(t, func(s scene) {
		from := &staged{Source: s.Node(s.leader).Client()}
		time.AfterFunc(1250*time.Millisecond, func() { // between two statuses; the grant makes the viewer list at once
			from.isClosed.Store(true)
			s.hold("news", "web-1", time.Hour, 0)
		})
		if after := firstAlarm(s.T, from); after != 0 {
			s.Errorf("an alarm after %v", after)
		}
	})
}
