package lockrun

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/demo"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/supervise"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
)

// How lock and once wait for their lock, and what they say if they do not get it.

const (
	// waitingAfter is when somebody at a terminal is told what is waited for.
	waitingAfter = time.Second
	// continuePatience is how long to wait for SIGCONT after a lost grant. The thread that handles
	// the signal may run late, and flushSignals cannot wait for it.
	continuePatience = time.Second
)

// dialInTime calls dial, but gives up at a signal or after --wait. dial looks for the command and
// reads the TLS files, which can hang. It gets at least silentAfter, because a busy machine is slow.
// With --try, it gets as long as a call to the cluster.
func (l *Lock) dialInTime(ctx context.Context, dial func() (client.Client, error)) (client.Client, error) {
	var late <-chan time.Time
	switch {
	case l.try:
		late = time.After(client.DefaultClientConfig().RequestTimeout)
	case l.wait > 0:
		late = time.After(max(l.wait, connect.SilentAfter))
	}
	var locks client.Client
	dialed, left := make(chan error), make(chan struct{})
	defer close(left)
	go func() {
		var err error
		locks, err = dial()
		select {
		case dialed <- err:
		case <-left:
			if err == nil {
				_ = locks.Close() // it has made no call
			}
		}
	}()
	select {
	case err := <-dialed:
		return locks, err
	case <-ctx.Done():
		return nil, l.interrupted(exit.SignalOf(ctx), nil)
	case <-late:
		return nil, exit.New(exit.NoCluster, fmt.Errorf("did not get the lock %s: the file system is stalled; check the command, PATH, --ca, --cert and --key", l.what()))
	}
}

// acquire waits for the lock with take. After an error, the hold may still be releasing a part
// of its set in the background. The exit would cut that off, so acquire releases it, too.
func (l *Lock) acquire(s *invocation, take func(context.Context) error) error {
	s.witness.reserve = l.grace + l.guard()
	err := l.waitFor(s, take)
	for l.missedItsTurn(s, err) {
		err = l.waitFor(s, take)
	}
	if err == nil {
		return nil
	}
	s.failed = s.cmd.Context().Err() == nil
	if s.undo != nil { // the lock came together with a signal; only its own release is repeated in an outage
		s.undo()
	} else {
		l.releaseRest(s)
	}
	return l.orInterrupted(s, err)
}

// missedItsTurn reports whether a wait without a limit has lost its grant, and this process was
// stopped meanwhile. Any other loss ends the wait: a TTL that is too short would repeat it for ever.
// With --wait, the hold starts over by itself.
func (l *Lock) missedItsTurn(s *invocation, err error) bool {
	if e, ok := errors.AsType[*exit.Error](err); !ok || e.Code != exit.Lost || l.try || l.wait > 0 {
		return false
	}
	const steps = 10 // if this process is stopped again, only one step expires
	for range steps {
		select {
		case <-s.resumed:
			return true
		case <-s.cmd.Context().Done():
			return true // the next wait ends at once, and reports the signal
		case <-time.After(continuePatience / steps):
		}
	}
	return false
}

// orInterrupted returns err, unless a signal has come since the wait failed. The cleanup
// can take seconds, and a ^C in that time must end a script, too.
func (l *Lock) orInterrupted(s *invocation, err error) error {
	if !s.failed || s.cmd.Context().Err() == nil && len(s.signals) == 0 { // SIGHUP and SIGQUIT do not end the context
		return err
	}
	s.failed = false
	return l.interrupted(nil, s)
}

// releaseRest releases the grants of a wait that has ended without a command. After a signal,
// the hold's own release has used some of the time.
func (l *Lock) releaseRest(s *invocation) {
	w, begun := s.witness, cmp.Or(s.gaveUp, time.Now())
	ctx, cancel := context.WithDeadline(context.Background(), begun.Add(l.releaseTime()))
	defer cancel()
	w.releaseAll(ctx)
	w.awaitReleases(ctx)
	l.warnIfKept(w)
}

// waitFor calls take, and cancels it at a signal. It returns when take has. After an error,
// take may have got the lock all the same.
func (l *Lock) waitFor(s *invocation, take func(context.Context) error) error {
	interrupted := s.cmd.Context().Done() // by a signal that came before this command listened for any
	select {
	case <-interrupted:
		return l.interrupted(nil, s)
	default:
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- take(ctx) }()
	told := time.NewTimer(waitingAfter)
	defer told.Stop()
	for {
		var sig os.Signal
		select {
		case err := <-done:
			if err == nil {
				return nil
			}
			if err = l.notAcquired(s.cmd.Context(), s.witness, err); s.cmd.Context().Err() != nil {
				return l.interrupted(nil, s) // the signal may have ended a question to the cluster
			}
			return err
		case sig = <-s.signals:
		case sig = <-s.terms:
		case <-interrupted:
		case <-told.C:
			if demo.IsTerminal(l.log) {
				go l.tellHolder(ctx, s.witness)
			}
			continue
		}
		s.gaveUp = time.Now()
		cancel()
		<-done
		return l.interrupted(sig, s)
	}
}

// interrupted is the end of a wait by a signal. sig is nil if only the program's context has told of it.
func (l *Lock) interrupted(sig os.Signal, s *invocation) error {
	if sig == nil {
		// A signal reaches the context and signals one after the other. Stop returns only
		// when no signal is on its way.
		flush := make(chan os.Signal, 1)
		signal.Notify(flush, exit.Heeded(endings()...)...)
		signal.Stop(flush)
		select {
		case sig = <-s.signals:
		case sig = <-s.terms:
		default:
			sig = exit.SignalOf(s.cmd.Context())
		}
	}
	return exit.New(exit.Signal+exit.SignalNumber(sig), fmt.Errorf("%v while waiting for the lock %s", sig, l.what()))
}

func (l *Lock) options() []client.HoldOption {
	opts := []client.HoldOption{client.WithPriority(l.priority), client.WithMetadata(l.metadata), client.And(l.and...)}
	if !l.fitsTTL {
		opts = append(opts, client.WithTTL(l.ttl))
	}
	switch {
	case l.try:
		opts = append(opts, client.NoWait())
	case l.wait > 0:
		opts = append(opts, client.WithWait(l.wait))
	}
	opts = append(opts, client.WithClientID(l.clientID))
	return append(opts, l.share.options()...)
}

// tellHolder tells who is waited for.
func (l *Lock) tellHolder(ctx context.Context, locks *witness) {
	for _, name := range l.names() {
		info, err := locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: name})
		if err == nil && info.OwnerID != "" && !locks.has(name) && !supervise.StopsAtAWrite() {
			l.say("waiting for the lock %s, held by %s", name, view.Harmless(info.OwnerID))
		}
	}
}

// notAcquired is why there is no lock.
func (l *Lock) notAcquired(ctx context.Context, locks client.Client, err error) error {
	e, _ := errors.AsType[*client.ClientError](err)
	_, explained := errors.AsType[*exit.Error](err)
	switch {
	case explained:
		return err
	case connect.IsHeldBack(err):
		return exit.New(exit.NoCluster, err)
	case errors.Is(err, client.ErrLockHeld) && !errors.Is(err, client.ErrTimeout):
		holder := "another client"
		if e != nil && e.Details["owner_id"] != "" {
			holder = view.Harmless(e.Details["owner_id"])
		}
		return exit.New(exit.NotAcquired, fmt.Errorf("the lock %s is held by %s, and --try does not wait", l.what(), holder))
	case errors.Is(err, client.ErrTimeout) && !isOutage(err):
		return l.timedOut(ctx, locks, err)
	case errors.Is(err, client.ErrWaitQueueFull):
		return exit.New(exit.NotAcquired, fmt.Errorf("the wait queue of the lock %s is full; try again later", l.what()))
	case errors.Is(err, client.ErrNotWaiting):
		return exit.New(exit.NotAcquired, fmt.Errorf("the wait for the lock %s was cancelled", l.what()))
	case errors.Is(err, client.ErrLockLost):
		return exit.New(exit.Lost, fmt.Errorf("the lock %s was granted, and lost before the command could start", l.what()))
	case e != nil && grantIsOver(err): // Once cannot release an old record, and says what to do
		return errors.New(strings.Replace(err.Error(), e.Error(), connect.Reason(e), 1))
	}
	return connect.Explain(err)
}

// timedOut tells a lock that was held from a cluster that is silent. The answer to a wait
// may be just a little late, so it asks the cluster once more.
func (l *Lock) timedOut(ctx context.Context, locks client.Client, err error) error {
	if l.wait > 0 && (errors.Is(err, client.ErrLockHeld) || l.heldByAnother(ctx, locks)) {
		return exit.New(exit.NotAcquired, fmt.Errorf("did not get the lock %s within %v", l.what(), l.wait))
	}
	return exit.New(exit.NoCluster, fmt.Errorf("did not get the lock %s: the cluster did not answer in time; run `raftlock status --cluster` to check the quorum", l.what()))
}

// heldByAnother reports whether the cluster names another holder for one of the locks. An answer
// alone is not enough: an outage may have ended just after the wait.
func (l *Lock) heldByAnother(ctx context.Context, locks client.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, connect.SilentAfter)
	defer cancel()
	for _, name := range l.names() {
		info, err := locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: name, IncludeWaiters: l.share.limit != 0})
		if err != nil && !errors.Is(err, client.ErrLockNotFound) {
			return false
		}
		if err == nil && l.isKeptOut(info) {
			return true
		}
	}
	return false
}

// isKeptOut reports whether others leave no room in a lock. For a share, hidden holders do not count.
func (l *Lock) isKeptOut(info *client.LockInfo) bool {
	if l.share.limit == 0 {
		return l.isAnother(info.OwnerID)
	}
	taken, limit := int64(l.share.weight), l.share.limit
	for _, h := range info.Holders {
		if l.isAnother(h.ClientID) {
			taken, limit = taken+int64(h.Weight), min(limit, h.Limit)
		}
	}
	return taken > int64(limit) || slices.ContainsFunc(info.WaitersInfo, func(w *client.WaiterInfo) bool {
		return l.isAnother(w.ClientID) && w.Priority >= l.priority
	})
}

// isAnother reports whether the cluster names somebody else than this process.
func (l *Lock) isAnother(owner string) bool {
	if _, id, _ := strings.Cut(owner, "::"); strings.Contains(id, "::") && id == l.clientID {
		return false // a member with a policy shows the identity before such a ClientID
	}
	return owner != "" && owner != l.clientID
}

func isOutage(err error) bool {
	return errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrLeaderUnavailable)
}
