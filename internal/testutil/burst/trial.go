package burst

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
)

// freeWithin is how long releases and withdrawals may take in a cluster without faults. It is
// shorter than the 2 s after which the cluster itself ends a grant that nobody has heard of.
const freeWithin = time.Second

// Trial is a burst in a cluster that has no other fault. It must leave no grant behind.
type Trial struct {
	Name    string // unique in the cluster
	Client  client.RaftLockClient
	Members []*raftlock.Node // all that vote
	Work    Work
}

// Run returns an error if a lock of the burst stays held. The contract allows that after a leader
// change, so then it judges nothing. It reports whether it has judged a caller that gave up.
func (t Trial) Run(ctx context.Context, dice *rand.Rand) (judged bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, ttl)
	defer cancel()
	roundTrip, err := t.roundTrip(ctx)
	if err != nil {
		return false, fmt.Errorf("take a free lock before the burst: %w", err)
	}
	before, err := t.term(ctx)
	if err != nil {
		return false, err
	}
	gaveUp := Draw(dice, t.Name, roundTrip).Run(ctx, t.Client, t.Work)
	left := t.awaitFree(ctx, roundTrip)
	if after, err := t.term(ctx); err != nil || after != before {
		return false, err
	}
	if left != nil {
		return true, fmt.Errorf("%v after %d callers gave up: %w", freeWithin, gaveUp, left)
	}
	return gaveUp > 0, nil
}

// roundTrip measures how long the client needs for a free lock. It takes the fastest of three
// calls, because the first may have to find the leader.
func (t Trial) roundTrip(ctx context.Context) (time.Duration, error) {
	var times []time.Duration
	for try := 0; len(times) < 3; try++ {
		begun := time.Now()
		held, err := client.Hold(ctx, t.Client, fmt.Sprint(t.Name, " probe ", try))
		switch {
		case err == nil:
			times = append(times, time.Since(begun))
			_ = held.Release(ctx) // nobody needs this lock again
		case ctx.Err() != nil:
			return 0, err
		default:
			time.Sleep(10 * time.Millisecond)
		}
	}
	return max(time.Millisecond, min(times[0], times[1], times[2])), nil
}

// term is the highest raft term of the members.
func (t Trial) term(ctx context.Context) (term uint64, err error) {
	for _, m := range t.Members {
		status, err := m.Client().GetStatus(ctx, &client.GetStatusRequest{})
		if err != nil {
			return 0, fmt.Errorf("read a member's term: %w", err)
		}
		term = max(term, status.RaftStatus.Term)
	}
	return term, nil
}

// awaitFree must see the locks free twice in a row, because an acquire may still be on its way.
func (t Trial) awaitFree(ctx context.Context, roundTrip time.Duration) error {
	for limit, free := time.Now().Add(freeWithin), 0; free < 2; {
		time.Sleep(5 * roundTrip)
		switch err := t.checkFree(ctx); {
		case err == nil:
			free++
		case time.Now().After(limit):
			return err
		default:
			free = 0
		}
	}
	return nil
}

func (t Trial) checkFree(ctx context.Context) error {
	list, err := t.Client.GetLocks(ctx, &client.GetLocksRequest{Filter: &client.LockFilter{LockIDPattern: t.Name + "/*", OnlyHeld: true}})
	if err != nil {
		return fmt.Errorf("list the locks: %w", err)
	}
	if len(list.Locks) > 0 {
		first := list.Locks[0]
		return fmt.Errorf("%d grants are left behind, such as token %d of %q", len(list.Locks), first.Version, first.LockID)
	}
	return nil
}
