package overview

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
)

type oneLock struct {
	Source
	info *client.LockInfo
}

func (o oneLock) GetLocks(context.Context, *client.GetLocksRequest) (*client.GetLocksResult, error) {
	return &client.GetLocksResult{Locks: []*client.LockInfo{o.info}}, nil
}

// fullSemaphore has two permits, of which one was granted an hour ago, and a waiter.
func fullSemaphore(lastGrant time.Time, waiter client.WaiterInfo) *client.LockInfo {
	first := time.Now().Add(-time.Hour)
	waiter.Limit, waiter.EnqueuedAt = 2, first
	return &client.LockInfo{
		LockID: "a", Version: 1, AcquiredAt: first, WaiterCount: 1, WaitersInfo: []*client.WaiterInfo{&waiter},
		Holders: []*client.HolderInfo{{Version: 1, AcquiredAt: first}, {Version: 2, AcquiredAt: lastGrant}},
	}
}

func TestRememberedWaitCountsOnlyWithoutWaiters(t *testing.T) {
	now := time.Now()
	info := fullSemaphore(now, client.WaiterInfo{Weight: 1})
	since := timestamppb.New(now.Add(-time.Minute))
	h := History{remembered: []*pb.Blockage{{LockId: "a", Token: 1, Since: since, Until: timestamppb.New(now), GaveUp: 1}}}
	read := func() *queue {
		all, err := readQueues(t.Context(), oneLock{info: info}, func() History { return h })
		if err != nil {
			t.Fatal(err)
		}
		return &all.worstFirst[0]
	}
	if read().isStuck() {
		t.Error("a semaphore that moves again is stuck")
	}
	info.WaiterCount, info.WaitersInfo = 0, nil
	h.blockages = []*pb.Blockage{{LockId: "a", Token: 1, Since: since, Until: since, GaveUp: 2, Callers: []string{"web-2"}}}
	if q := read(); !q.isStuck() || q.gaveUp != 2 || len(q.callers) != 1 {
		t.Errorf("after its last waiter: %+v", q)
	}
}

func TestCommandEndsAllSharesOnlyForAWaiterThatNeedsThem(t *testing.T) {
	now := time.Now()
	for want, waiter := range map[int]client.WaiterInfo{1: {Weight: 1}, 2: {Weight: 2}} {
		q := queueOf(fullSemaphore(now.Add(-time.Minute), waiter), nil, now)
		if command := q.stuckFinding(nil, now).Command; strings.Count(command, "raftlock release") != want {
			t.Errorf("for the weight %d: %s", want, command)
		}
	}
}

// The history learns that the oldest share has ended only a moment after the listing shows it.
func TestBlockageCountsForEachGrantThatWasHeldDuringIt(t *testing.T) {
	now := time.Now()
	b := &pb.Blockage{Token: 1, Since: timestamppb.New(now.Add(-time.Minute)), Until: timestamppb.New(now.Add(-2 * time.Second)), GaveUp: 3}
	for heldFor, isToBlame := range map[time.Duration]bool{time.Hour: true, time.Second: false} {
		q := queueOf(&client.LockInfo{Version: 2, AcquiredAt: now.Add(-heldFor)}, b, now)
		if q.isStuck() != isToBlame || (q.gaveUp == 3) != isToBlame {
			t.Errorf("another grant that is %v old: %+v", heldFor, q)
		}
	}
}
