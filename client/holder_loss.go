package client

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/metrics"
	"github.com/raftlock/raftlock/pb"
)

// How a holder explains a lease that has run out.

// diagnose returns nil unless the process was paused or busy, could not reach the cluster, or did not try.
// It needs the mutex.
func (l *holder) diagnose() *pb.Loss {
	loss, failure := &pb.Loss{Holder: l.clientID, Token: l.version}, l.mu.failure
	switch paused := l.mu.state.Paused(); {
	case paused > 0:
		loss.Paused = durationpb.New(paused)
		return loss
	case failure == nil && l.manual.Load() && l.renewing.Load() == 0:
		loss.NotRenewed = true
		return loss
	case failure == nil && l.mu.state.IsKept(): // the first attempt has no answer yet
	case errors.Is(failure, ErrRateLimit), !isTransient(failure) && !errors.Is(failure, ErrTimeout):
		return nil
	}
	if delay := runqueue.Delay(); delay >= runqueue.Busy {
		loss.SchedulingDelay = durationpb.New(delay)
	}
	return loss
}

// expiredAfter adds the diagnosis and the last renewal's failure to errExpired. It adds only the text:
// errors.Is must not take a lost lock for a failure that may pass.
func expiredAfter(loss *pb.Loss, failure error) error {
	err := errExpired
	if loss != nil {
		err = fmt.Errorf("%w: %w", err, diagnostics.Cause(diagnostics.Explain(loss)))
	}
	if failure != nil {
		err = fmt.Errorf("%w; the last renewal failed: %v", err, failure)
	}
	return err
}

// offerToTest lets testcluster.Cluster.Expire end the lease, if its client belongs to a test's cluster.
func (l *holder) offerToTest() {
	if l.host == nil || l.host.Leases() == nil {
		return
	}
	leases := l.host.Leases()
	leases.Add(l.version, func() { l.end(fmt.Errorf("%w: the test has called Expire", errExpired)) })
	l.onEnd(func(error) { leases.Remove(l.version) })
}

// reportLoss counts a loss. With a diagnosis, it also tells the log and the cluster.
func (l *holder) reportLoss(cause error, diagnosis *pb.Loss) {
	if errors.Is(cause, ErrMaxHold) {
		diagnosis = &pb.Loss{Holder: l.clientID, Token: l.version, NotRenewed: true}
	}
	if counter, ok := l.client.(metrics.LossCounter); ok {
		counter.CountLostLock()
	} else if l.host != nil {
		l.host.CountLostLock()
	}
	if diagnosis != nil && l.host != nil {
		l.host.Reporter().Lost(l.caller, l.lockID, diagnosis)
	}
}
