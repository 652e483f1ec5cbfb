package lockrun

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/supervise"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
	"github.com/raftlock/raftlock/internal/base/quote"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
)

// longestOutage is how long once waits for the cluster without --wait. That outlasts a takeover.
const longestOutage = 10 * time.Minute

// Once is the once command.
type Once struct {
	Lock
	every time.Duration
}

// Register adds the flags of once to cmd.
func (o *Once) Register(cmd *cobra.Command) {
	cmd.Flags().DurationVar(&o.every, "every", 0, "the `period` of the schedule, in which the job succeeds once; at most the cluster's maximum TTL")
	o.registerFlags(cmd)
}

// Run runs the program, unless the job is done.
func (o *Once) Run(cmd *cobra.Command, _ []string) error {
	switch {
	case !cmd.Flags().Changed("every"):
		return exit.Misuse("--every is missing: use 24h for a nightly job, 1h for an hourly one")
	case o.every < time.Second:
		return exit.Misuse("--every %v is too short: use at least 1s", o.every)
	}
	return o.run(cmd, o.runJob)
}

// jobRun is a call of client.Once's function: this machine runs the job.
type jobRun struct {
	ctx    context.Context
	token  int64
	result chan error // what the function is to return
}

func (t *jobRun) Token() int64          { return t.token }
func (t *jobRun) Done() <-chan struct{} { return t.ctx.Done() }
func (t *jobRun) Err() error            { return context.Cause(t.ctx) }

var errNotDone = errors.New("the job is not done")

// stopRequests hears the signals that ask a job to end. SIGHUP may be a reload, so it must not take the place of another.
type stopRequests struct{ all, certain chan os.Signal }

func hearStopRequests() stopRequests {
	r := stopRequests{make(chan os.Signal, 1), make(chan os.Signal, 1)}
	signal.Notify(r.all, exit.Heeded(endings()...)...)
	signal.Notify(r.certain, slices.DeleteFunc(exit.Heeded(endings()...), func(sig os.Signal) bool { return sig == syscall.SIGHUP })...)
	return r
}

func (r stopRequests) close() {
	signal.Stop(r.certain)
	signal.Stop(r.all)
}

// first closes r, and returns the signal that has asked the job to end, or nil.
func (r stopRequests) first(result supervise.Result) os.Signal {
	r.close() // now the channels have every signal that has come
	switch {
	case len(r.certain) > 0:
		return <-r.certain
	case len(r.all) > 0 && !result.Reloaded:
		return <-r.all
	}
	return nil
}

func (o *Once) runJob(s *invocation) error {
	requests := hearStopRequests()
	defer requests.close()
	ctx, cancel := context.WithCancel(context.Background()) // not of cmd: a signal may be the command's
	defer cancel()
	var t *jobRun
	turns, finished := make(chan *jobRun), make(chan error, 1)
	next := time.Now().Add(o.every)
	err := o.acquire(s, func(wait context.Context) error {
		defer context.AfterFunc(wait, cancel)()
		overdue := o.watchPeriod(wait, s.witness, next, cancel)
		go func() { finished <- o.call(ctx, s.witness, turns) }()
		select {
		case t = <-turns:
			s.undo = func() { t.result <- errNotDone; <-finished }
			return overdue()
		case err := <-finished:
			if gaveUp := overdue(); gaveUp != nil && err != nil {
				return gaveUp
			}
			return err
		}
	})
	if err != nil {
		return err
	}
	if t == nil {
		o.releaseRest(s) // the job is done; at the end of --wait, Once releases in the background
		return nil
	}
	return o.runTurn(s, t, requests, finished, cancel)
}

// watchPeriod calls giveUp if another client holds the lock when the next call is due, unless --try or --wait
// sets the limit. That call waits in this one's place. Only the cluster's word counts, so the wait in an
// outage goes on. overdue ends the watch, and returns an error if it has given up.
func (o *Once) watchPeriod(ctx context.Context, locks *witness, next time.Time, giveUp func()) (overdue func() error) {
	if o.try || o.wait > 0 {
		return func() error { return nil }
	}
	ctx, stop := context.WithCancel(ctx)
	result := make(chan error, 1)
	go func() {
		defer close(result)
		tokens := map[string]int64{}
		for pause := time.Until(next); ; pause = time.Second {
			select {
			case <-ctx.Done():
				return
			case <-time.After(pause):
			}
			if name, holder := o.otherHolder(ctx, locks, tokens); holder != "" {
				result <- exit.New(exit.NotAcquired, fmt.Errorf("the job %s was not run: after --every %v, the lock %s is still held by %s; to wait longer, use --wait", o.name, o.every, name, view.Harmless(holder)))
				giveUp()
				return
			}
		}
	}()
	return func() error { stop(); return <-result }
}

// otherHolder names one of the locks that another process holds, and its client. Both are empty if none is known.
// All calls of a crontab may have the same --client-id. A grant for that ID is another's if it has not
// reached this process since the last look, whose tokens are kept.
func (o *Once) otherHolder(ctx context.Context, locks *witness, tokens map[string]int64) (name, holder string) {
	for _, name := range o.names() {
		info, err := locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: name})
		if err != nil || info.OwnerID == "" {
			continue
		}
		ofNamesake := o.givenID && tokens[name] == info.Version && !locks.holds(name, info.Version)
		if ofNamesake || o.isAnother(info.OwnerID) {
			return name, info.OwnerID
		}
		tokens[name] = info.Version
	}
	return "", ""
}

// call calls client.Once, and hands its turn to the goroutine that runs commands.
// Signals go straight to the command, so the end of ctx leaves nothing to drain.
func (o *Once) call(ctx context.Context, locks *witness, turns chan<- *jobRun) error {
	ctx = callctx.Once{Period: o.every, OnOtherPeriod: o.warnOfOtherPeriod, NoDrain: true}.In(ctx)
	ran, err := o.outlastOutage(ctx, func(period time.Duration) (bool, error) {
		return client.Once(ctx, locks, o.name, period, func(ctx context.Context, token int64) error {
			t := &jobRun{ctx, token, make(chan error)}
			turns <- t
			return <-t.result
		}, o.options()...)
	})
	if ran {
		ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), locks.firstRelease().Add(o.releaseTime()))
		defer cancel()
		locks.awaitReleases(ctx)
		o.warnIfKept(locks)
	}
	return err
}

func (o *Once) warnOfOtherPeriod(recorded string) {
	o.warn("warning: the job %[1]s with --every %[2]v was skipped, because a job with a period of %[3]s has succeeded under that name; "+
		"give each job its own name, and share a lock with --and; if you have changed --every, wait, or run: %[4]s",
		o.name, o.every, recorded, quote.Command("release", "--force", o.name+input.DoneSuffix))
}

// outlastOutage repeats a call that has not reached the cluster, unless --try or --wait sets its limit.
// It gives up after one period at most, when the next call takes over. A repeat gets only the rest of the period,
// so that a late run does not suppress that call.
func (o *Once) outlastOutage(ctx context.Context, call func(period time.Duration) (bool, error)) (ran bool, err error) {
	next := time.Now().Add(o.every)
	ran, err = call(o.every)
	mayRepeat := func() bool {
		e, ok := errors.AsType[*exit.Error](connect.Explain(err))
		return !ran && ok && e.Code == exit.NoCluster && !errors.Is(err, client.ErrClusterReplaced)
	}
	if o.try || o.wait > 0 || !mayRepeat() {
		return ran, err
	}
	limit := min(o.every, longestOutage)
	briefly(func() {
		o.say("the job %s is waiting up to %v for the cluster: %s", o.name, limit, connect.Reason(err))
	})
	for end := time.Now().Add(limit); mayRepeat() && time.Now().Before(end); ran, err = call(max(time.Until(next), time.Second)) {
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return false, err
		}
	}
	return ran, err
}

// runTurn runs the command, and has its success recorded. A command that was told to end
// may exit with 0 although it has stopped halfway. That is no success. A run whose leftover processes were
// terminated fails, but counts as done: a repeat would do the command's work again, and end in the same way.
func (o *Once) runTurn(s *invocation, t *jobRun, requests stopRequests, finished <-chan error, giveUp func()) error {
	result, err := o.supervise(s, t)
	// During an outage, Once tries to record until the hold expires. A signal ends that
	// after the present attempt.
	later, stop := signal.NotifyContext(context.Background(), exit.Heeded(endings()...)...)
	defer stop()
	told := requests.first(result)
	exited := err == nil && result.Reason == supervise.ByItself && result.State.Success()
	lost := grantIsOver(t.Err()) // if the hold has only expired, that was after the command's end
	if exited && !lost && told == nil {
		t.result <- nil
		defer context.AfterFunc(later, giveUp)()
		return s.withInterrupt(result, o.succeeded(s.witness, result, <-finished))
	}
	t.result <- errNotDone
	<-finished
	if err != nil {
		return s.notRun(err)
	}
	end := o.ended(s, result, t)
	switch {
	case result.Reason == supervise.ByItself && (lost || s.witness.takenAway()):
		end = exit.New(exit.Lost, fmt.Errorf("the lock %s was lost before the command finished: the job does not count as done", o.what()))
	case exited:
		end = exit.New(exit.Signal+exit.SignalNumber(told), fmt.Errorf("the command received a signal (%v): the job %s does not count as done", told, o.name))
	}
	return s.withInterrupt(result, end)
}

// succeeded is the end of a job whose command has succeeded. unrecorded is the error of Once.
// A lock that was forced after its last renewal shows only at the release, after the record.
func (o *Once) succeeded(w *witness, result supervise.Result, unrecorded error) error {
	counts := ", but the job counts as done"
	if unrecorded != nil {
		if e, ok := errors.AsType[*failure.Unrecorded](unrecorded); ok {
			unrecorded = e.Err
		}
		o.warn("the job %s has succeeded, but that could not be recorded, so it may run again: %s", o.name, connect.Reason(unrecorded))
		counts = ""
	}
	if w.takenAway() {
		return exit.New(exit.Lost, fmt.Errorf("the lock %s was lost before its release: another client may have held it in the meantime%s", o.what(), counts))
	}
	if result.CutShort != "" {
		return exit.New(exit.Failed, fmt.Errorf("%w%s", errCutShort, counts))
	}
	return nil
}
