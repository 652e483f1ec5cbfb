package loop

import (
	"context"
	"time"

	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/frame"
)

// How other goroutines reach the replica.

// Do has the loop call f in its next turn. False means that the member has ended.
func (l *Loop) Do(f func(*replica.Replica)) bool { return l.inbox.request(request{do: f}) }

// DoInOrder is do, but f is called after the frames that have arrived.
func (l *Loop) DoInOrder(f func(*replica.Replica)) bool { return l.inbox.inOrder(f) }

// Receive gives the loop a frame of size bytes. It blocks while too much of the same
// stream waits for the loop. False means that the member has ended. The loop owns f.
func (l *Loop) Receive(from *Stream, f frame.Frame, size int) bool {
	return l.inbox.receive(received{frame: f, from: from.Peer, session: from.Session}, from, size)
}

// Look returns what see returns in the loop. The error is ctx's, or ErrClosed; see may
// still be called then.
func (l *Loop) Look[T any](ctx context.Context, see func(*replica.Replica) T) (T, error) {
	do := func(f func(*replica.Replica)) bool { return l.inbox.request(request{f, ctx.Done()}) }
	return l.lookBy(ctx, do, see)
}

// LookInOrder is look after the frames that have arrived.
func (l *Loop) LookInOrder[T any](see func(*replica.Replica) T) (T, error) {
	return l.lookBy(context.Background(), l.DoInOrder, see)
}

func (l *Loop) lookBy[T any](ctx context.Context, do func(func(*replica.Replica)) bool, see func(*replica.Replica) T) (T, error) {
	var none T
	seen := make(chan T, 1)
	if !do(func(r *replica.Replica) { seen <- see(r) }) {
		return none, lifetime.ErrClosed
	}
	select {
	case v := <-seen:
		return v, nil
	case <-l.life.Ctx.Done():
		return none, lifetime.ErrClosed
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// FinishTurn returns when the turn that is under way has ended. The network has been told
// of that turn's changes of the members then. The error is as of look.
func (l *Loop) FinishTurn(ctx context.Context) error {
	_, err := l.Look(ctx, func(*replica.Replica) struct{} { return struct{}{} })
	return err
}

// HandOver gives the leadership away before the member ends, if it has it and another can take
// it. It waits up to limit for the new leader, which may need this member's vote. If this
// member is elected again meanwhile, it begins anew.
func (l *Loop) HandOver(limit time.Duration) {
	if !l.Leader().Leads {
		return
	}
	var begun uint64 // the term of the last hand-over; belongs to the loop
	handOver := func(r *replica.Replica) replica.Status {
		if st := r.Status(); st.Leads() && st.Term != begun {
			begun = st.Term
			r.PrepareToEnd()
		}
		return r.Status()
	}
	timer := l.life.Clock.NewTimer(limit)
	defer timer.Stop()
	for {
		view := l.Leader()
		st, err := l.Look(l.life.Ctx, handOver)
		if err != nil || !st.HandingOver && st.Lead != 0 {
			return // it is done, or nobody can take it
		}
		select {
		case <-view.changed:
		case <-l.life.Ctx.Done():
			return
		case <-timer.C:
			return
		}
	}
}
