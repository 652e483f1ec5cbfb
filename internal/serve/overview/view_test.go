package overview_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
)

func TestSharedLockShowsItsOldestHolderAndHowMany(t *testing.T) {
	inScene(t, func(s scene) {
		for _, reader := range []string{"web-2", "web-1"} {
			req := &client.AcquireRequest{LockID: "a", ClientID: reader, RequestID: "r", Weight: 1, Limit: client.Unlimited}
			if _, err := s.Node(s.leader).Client().Acquire(s.Context(), req); err != nil {
				s.Fatal(err)
			}
		}
		if locks := s.read("").Locks; len(locks) != 1 || locks[0].Holder != "web-2" || locks[0].Holders != 2 {
			s.Errorf("the view has %+v", locks)
		}
	})
}

func TestFollowerShowsTheLagOfAMemberThatIsDown(t *testing.T) {
	inScene(t, func(s scene) {
		time.Sleep(time.Second)
		s.Crash(s.third)
		for i := range 7 {
			s.hold(fmt.Sprint(i), "web-1", time.Hour, 0)
		}
		members := s.read("").Members
		if m := members[s.third]; m.Answers || m.Lag == nil || *m.Lag != 7 {
			s.Errorf("the member that is down: %+v", m)
		}
		if m := members[s.leader]; m.Role != "Leader" || m.Lag == nil || *m.Lag != 0 {
			s.Errorf("the leader: %+v", m)
		}
	})
}

func TestLagOfAFormerLeaderThatIsDownIsUnknown(t *testing.T) {
	inScene(t, func(s scene) {
		s.Crash(s.leader)
		time.Sleep(5 * time.Second)
		if m := s.read("").Members[s.leader]; m.Answers || m.Lag != nil {
			s.Errorf("the member that is down: %+v", m)
		}
	})
}
