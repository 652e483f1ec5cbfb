package lockrun

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/supervise"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
)

const (
	// shortestTTL leaves time to end a command between a renewal that fails
	// and the end.
	shortestTTL = time.Second
	// usualGrace is --kill-after unless the TTL is too short for it.
	usualGrace = 5 * time.Second
	// longestLinger is the same as the longest --wait.
	longestLinger = 24 * time.Hour
	// noticePatience is how long a holder waits for its message to be written.
	noticePatience = 500 * time.Millisecond
	// SignalRoom is how many signals can wait. The watchdog may take ten seconds to start,
	// and a CPU limiter sends up to a hundred SIGCONTs in each.
	SignalRoom = 4096
)

// Lock is the lock command.
type Lock struct {
	conn     connect.Flags
	name     string
	and      []string
	share    sharing
	command  []string
	due      string // RAFTLOCK_DUE, under cron
	ttl      time.Duration
	fitsTTL  bool // ttl and grace are defaults, which follow a lower DefaultTTL of the cluster
	wait     time.Duration
	try      bool
	priority int32
	metadata flags.Metadata
	clientID string
	givenID  bool // --client-id was given, so other processes may have the same
	grace    time.Duration
	patient  bool // --kill-after was not given
	linger   time.Duration

	log io.Writer
}

// ExitCodes lists the exit codes of the lock command, for its help.
const ExitCodes = `
  COMMAND's own exit code, or 128+n if signal n killed it; otherwise:
  1    the cluster's policy or limits refuse the lock; COMMAND has not run
  64   a flag or an argument is invalid
  69   no member can be reached, or there is no leader (with --wait: until it expired)
       also: the cluster is in a recovery pause
       also: no answer came within --wait; it may be too short, or raftlock was stopped
  70   the watchdog failed; COMMAND has not run, or was terminated
  75   the lock is held, and you passed --try, --wait has expired, or the queue is full
  76   the lock was lost before raftlock saw COMMAND and its children exit; they no longer run
  126  COMMAND cannot be executed
  127  COMMAND was not found`

// Register adds the flags of lock to cmd.
func (l *Lock) Register(cmd *cobra.Command) {
	l.registerFlags(cmd)
	l.share.register(cmd)
}

// Run waits for the lock, runs the program, and releases the lock.
func (l *Lock) Run(cmd *cobra.Command, _ []string) error { return l.run(cmd, l.runLocked) }

// registerFlags adds the flags that lock and once have in common.
func (l *Lock) registerFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.DurationVar(&l.wait, "wait", 0, "how long to wait for the lock, even through an outage; at most 24h; default: until the lock is granted or the cluster is unavailable, requeuing every 24h; with once, for --every, or at most 10m in an outage")
	f.BoolVar(&l.try, "try", false, "do not wait if the lock is held")
	flags.FromEnvironment(cmd, "wait")
	l.registerHoldFlags(cmd)
}

// registerHoldFlags adds those that cron has, too.
func (l *Lock) registerHoldFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringArrayVar(&l.and, "and", nil, "also hold the lock `name`, acquiring all locks or none; repeatable")
	f.DurationVar(&l.ttl, "ttl", callctx.UsualTTL, "time until the lock expires if it is not renewed; at least 1s; raftlock renews it at least three times per TTL; without this flag and --kill-after, it is at most the cluster's --default-ttl")
	f.Int32Var(&l.priority, "priority", 0, "`number` from -1000 to 1000; waiters with a higher priority get the lock first")
	f.Var(&l.metadata, "metadata", "`key=value` to show with the lock; repeatable")
	f.StringVar(&l.clientID, "client-id", "", "`name` of the holder; default: host name, process ID and a random suffix")
	f.DurationVar(&l.grace, "kill-after", 0, "time between SIGTERM and SIGKILL, at most a third of --ttl; default: 5s, or a sixth of --ttl if that is less, but no limit for a stop that you ask for while the lock is held")
	f.DurationVar(&l.linger, "linger", 5*time.Second, "how long to keep the lock for processes that COMMAND leaves running, before terminating them; at most 24h")
	flags.FromEnvironment(cmd, "ttl", "priority", "client-id", "kill-after", "linger")
	l.conn.Register(cmd)
}

// Arguments reads NAME -- COMMAND [ARG...].
func (l *Lock) Arguments(cmd *cobra.Command, args []string) error {
	dash := cmd.ArgsLenAtDash()
	switch {
	case len(args) == 0 || dash == 0:
		return fmt.Errorf("the name of the lock is missing: %s NAME -- COMMAND", cmd.CommandPath())
	case dash < 0:
		return fmt.Errorf("the command is missing; usage: %s %s [flags] -- COMMAND", cmd.CommandPath(), args[0])
	case dash > 1:
		return fmt.Errorf("unexpected argument %q before --: name additional locks with --and", args[1])
	case len(args) == dash:
		return errors.New("no command after --")
	}
	l.name, l.command = args[0], args[1:]
	return nil
}

// check reads the flags that depend on each other.
func (l *Lock) check(cmd *cobra.Command) error {
	changed := cmd.Flags().Changed
	switch {
	case l.ttl < shortestTTL:
		return exit.Misuse("--ttl %v is too short: use at least %v, so that there is time to terminate the command if a renewal fails", l.ttl, shortestTTL)
	case l.try && changed("wait"):
		return exit.Misuse("--try and --wait cannot be used together")
	case changed("wait") && l.wait <= 0:
		return exit.Misuse("--wait %v must be positive: to not wait at all, use --try", l.wait)
	case l.linger < 0 || l.linger > longestLinger:
		return exit.Misuse("--linger %v must be between 0s and 24h", l.linger)
	case l.grace < 0:
		return exit.Misuse("--kill-after %v must not be negative", l.grace)
	case l.grace > l.ttl/3:
		return exit.Misuse("--kill-after %v is more than a third of --ttl %v: lower --kill-after or raise --ttl", l.grace, l.ttl)
	case !changed("kill-after"):
		l.grace, l.fitsTTL, l.patient = defaultGrace(l.ttl), !changed("ttl"), true
	}
	return l.share.check(cmd)
}

func defaultGrace(ttl time.Duration) time.Duration { return min(usualGrace, ttl/6) }

// guardOf lies between SIGKILL and the end.
func guardOf(ttl time.Duration) time.Duration { return min(ttl/20, time.Second) }

func (l *Lock) guard() time.Duration { return guardOf(l.ttl) }

// releaseTime is how long the exit waits for a release.
func (l *Lock) releaseTime() time.Duration { return min(l.ttl, 5*time.Second) }

// invocation is what a command under a lock needs.
type invocation struct {
	cmd     *cobra.Command
	path    string // of the program
	witness *witness
	signals chan os.Signal // all but SIGTERM, in their order
	terms   chan os.Signal // SIGTERM, which must find room in a flood of others
	resumed chan os.Signal // SIGCONT, for the wait
	undo    func()         // releases what the wait has won, if no command runs; nil unless it has won
	failed  bool           // the wait has failed, and no ^C or SIGTERM has been reported
	gaveUp  time.Time      // when a signal has ended the wait; zero if none has

	limit supervise.Instant // of cron's --max-hold; zero if there is none
	stop  <-chan struct{}   // closed after cron's --drain; otherwise nil
}

// errCutShort is why a run of once or cron has failed although its command has exited with 0.
var errCutShort = errors.New("processes that the command left running were terminated")

// holding is a lock that is held: a *client.Held, or the lock of a job.
type holding interface {
	Token() int64
	Done() <-chan struct{}
	Err() error
}

// run prepares an invocation and calls body with it.
func (l *Lock) run(cmd *cobra.Command, body func(*invocation) error) (err error) {
	l.log = cmd.ErrOrStderr()
	signals, terms := make(chan os.Signal, SignalRoom), make(chan os.Signal, 1)
	catchQuit(signals)
	if !supervise.Supported {
		return exit.New(exit.OwnFault, supervise.ErrUnsupported)
	}
	if err := l.check(cmd); err != nil {
		return err
	}
	l.givenID = l.clientID != ""
	l.clientID = cmp.Or(l.clientID, client.NewClientID("")) // see heldByAnother
	var path string
	locks, err := l.dialInTime(cmd.Context(), func() (_ client.Client, err error) {
		if path, err = find(l.command[0]); err != nil {
			return nil, err
		}
		return l.conn.Dial()
	})
	if err != nil {
		return err
	}
	signal.Notify(signals, exit.Heeded(syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT)...) // Go never inherits an ignored SIGQUIT, and none would mean all
	signal.Notify(terms, syscall.SIGTERM)
	resumed := make(chan os.Signal, 1)
	signal.Notify(resumed, ofContinue()...)
	defer signal.Stop(resumed)
	s := &invocation{cmd: cmd, path: path, witness: newWitness(locks, l.ttl, l.names()...), signals: signals, terms: terms, resumed: resumed}
	defer func() {
		// Close may withdraw a grant. It runs before Stop, so that a second signal does not cut it off.
		err = errors.Join(err, locks.Close())
		signal.Stop(signals) // now it has every signal that has come
		signal.Stop(terms)
		err = s.withLateInterrupt(l.orInterrupted(s, err))
	}()
	return body(s)
}

// catchQuit sends SIGQUIT to signals. It stays caught after their Stop, until the exit. Otherwise Go
// would print its goroutines, and exit with 2.
func catchQuit(signals chan<- os.Signal) {
	signal.Notify(signals, syscall.SIGQUIT)
	signal.Notify(make(chan os.Signal, 1), syscall.SIGQUIT)
}

// withLateInterrupt adds to end a SIGINT that neither the wait nor the command has got.
func (s *invocation) withLateInterrupt(end error) error {
	for len(s.signals) > 0 {
		if <-s.signals == syscall.SIGINT {
			return exit.WithSIGINT(cmp.Or(end, exit.Silent(exit.Interrupted)))
		}
	}
	return end
}

func (l *Lock) names() []string { return append([]string{l.name}, l.and...) }

// what names the lock in a message.
func (l *Lock) what() string { return strings.Join(l.names(), " or ") }

// runLocked is the command lock.
func (l *Lock) runLocked(s *invocation) error {
	var held *client.Held
	err := l.acquire(s, func(ctx context.Context) (err error) {
		if held, err = client.Hold(ctx, s.witness, l.name, l.options()...); err == nil {
			s.undo = func() { _ = l.release(s.witness, held, true) } // nothing was done under it, so a loss does not matter
		}
		return err
	})
	if err != nil {
		return err
	}
	result, err := l.supervise(s, held)
	loss := l.release(s.witness, held, result.Reason == supervise.ByItself)
	switch {
	case err != nil:
		return s.notRun(err)
	case result.Reason == supervise.ByItself && loss != nil:
		return s.withInterrupt(result, loss)
	}
	return s.withInterrupt(result, l.ended(s, result, held))
}

// supervise runs the command.
func (l *Lock) supervise(s *invocation, held holding) (supervise.Result, error) {
	children := hearForCommand(s.signals)
	defer signal.Stop(children)
	resizes := make(chan os.Signal, 1)
	signal.Notify(resizes, ofWindow()...)
	defer signal.Stop(resizes)
	letCommandAskForTerminal()
	spec := l.spec(s.path, held, s.witness, s.terms, s.signals, children, resizes)
	spec.Limit, spec.Stop = s.limit, s.stop
	result, err := supervise.Run(spec)
	if result.CutShort != "" {
		briefly(func() {
			l.say("warning: terminated processes that the command left running: %s; their work may be incomplete; they have --linger (now %v) to finish, unless a signal, a lost lock or cron's --max-hold comes first", result.CutShort, l.linger)
		})
	}
	if result.Killed != "" {
		briefly(func() {
			l.say("warning: killed %s, still running %v after the request to stop; see --kill-after", result.Killed, spec.Grace)
		})
	}
	return result, err
}

// hearForCommand asks for what the supervisor of a command hears besides the
// endings. One SIGCHLD is enough to look for all children; in line with the
// others, a command that leaves many orphans would fill it, and signals be lost.
func hearForCommand(signals chan os.Signal) (children chan os.Signal) {
	signal.Notify(signals, passedOn()...)
	children = make(chan os.Signal, 1)
	signal.Notify(children, ofChildren()...)
	return children
}

func (l *Lock) say(format string, args ...any) {
	fmt.Fprintf(l.log, "raftlock: "+format+"\n", args...)
}

// warn is say for the time after the command. The log may be a full pipe, and signals are
// still caught. So a signal ends the wait for it.
func (l *Lock) warn(format string, args ...any) {
	ctx, stop := signal.NotifyContext(context.Background(), exit.Heeded(endings()...)...)
	go func() {
		defer stop()
		l.say(format, args...)
	}()
	<-ctx.Done()
	stop()
}

func (l *Lock) spec(path string, held holding, w *witness, terms, signals, children, resizes <-chan os.Signal) supervise.Spec {
	grace, guard := l.grace, l.guard()
	if ttl := w.loweredTTL(); ttl != 0 {
		grace, guard = defaultGrace(ttl), guardOf(ttl)
	}
	return supervise.Spec{
		Path: path, Args: l.command, Env: l.environment(held),
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
		Name: l.what(), End: w.first(), Ends: w.ends, Lost: held.Done(),
		Grace: grace, Guard: guard, Patient: l.patient, Linger: l.linger, Adopt: true,
		Terms: terms, Signals: signals, FlushSignals: flushSignals, Children: children, Resizes: resizes,
		PauseGC: pauseGC, Notice: l.notice, Waiting: l.tellWaiting,
	}
}

func (l *Lock) tellWaiting(processes string) {
	briefly(func() {
		l.say("the command has ended; keeping the lock and waiting for %s to stop; a second signal ends the wait", processes)
	})
}

func (l *Lock) notice(sentence string) {
	briefly(func() {
		fmt.Fprintln(l.log) // ^Z stands in its line
		l.say("%s", sentence)
	})
}

// briefly calls write, but does not wait long for the log, which may be the full pipe of a stopped pager.
// The supervisor would hang, and the lock be renewed for ever.
func briefly(write func()) {
	said := make(chan struct{})
	go func() {
		defer close(said)
		write()
	}()
	select {
	case <-said:
	case <-time.After(noticePatience):
	}
}

// pauseGC keeps goroutines running while a fork is stopped. Such a fork blocks its
// processor, so they also need a second one.
func pauseGC() (resume func()) {
	runtime.GOMAXPROCS(max(2, runtime.GOMAXPROCS(0)))
	before := debug.SetGCPercent(-1)
	if before < 0 {
		before = 100 // GOGC=off is meant for the command: this process would grow without bound
	}
	return func() { debug.SetGCPercent(before) }
}

// environment is this process's own with the lock's name, token and floor in it.
func (l *Lock) environment(held holding) (env []string) {
	for _, entry := range os.Environ() {
		if key, _, _ := strings.Cut(entry, "="); key != "RAFTLOCK_LOCK" && key != "RAFTLOCK_TOKEN" && key != "RAFTLOCK_FLOOR" {
			env = append(env, entry)
		}
	}
	if l.conn.UsesSecretVariable() { // whoever has it can take the cluster apart
		env = slices.DeleteFunc(env, func(entry string) bool { return strings.HasPrefix(entry, connect.SecretVariable+"=") })
		env = append(env, connect.RemovedVariable+"=1")
	}
	if l.due != "" {
		env = slices.DeleteFunc(env, func(entry string) bool { return strings.HasPrefix(entry, "RAFTLOCK_DUE=") })
		env = append(env, "RAFTLOCK_DUE="+l.due)
	}
	floor := held.Token()
	if h, ok := held.(*client.Held); ok && len(l.and) == 0 {
		floor = h.Lock().Floor
	}
	return append(env, "RAFTLOCK_LOCK="+l.name, fmt.Sprint("RAFTLOCK_TOKEN=", held.Token()), fmt.Sprint("RAFTLOCK_FLOOR=", floor))
}

// notRun is why a command was not run.
func (s *invocation) notRun(err error) error {
	path, ok := errors.AsType[*fs.PathError](err)
	ok = ok && path.Op == "execute" // not one of starting the watchdog
	switch {
	case errors.Is(err, supervise.ErrLate):
		return exit.New(exit.Lost, fmt.Errorf("the lock was lost before the command could start: %w", err))
	case ok && errors.Is(err, fs.ErrNotExist):
		return exit.New(exit.NotFound, fmt.Errorf("%s or its interpreter was not found", path.Path))
	case ok:
		return exit.New(exit.NotExecutable, fmt.Errorf("%s cannot be executed: %w", path.Path, path.Err))
	}
	if sig := s.ending(); sig != nil { // a signal for the whole job also ends a watchdog that is still starting
		return exit.New(exit.Signal+exit.SignalNumber(sig), fmt.Errorf("received a signal (%v) before the command started", sig))
	}
	return exit.New(exit.OwnFault, err)
}

// ending returns a signal that was not passed on and would have ended the command, or nil.
func (s *invocation) ending() (sig os.Signal) {
	flushSignals()
	for !slices.Contains(append(endings(), userSignals()...), sig) {
		select {
		case sig = <-s.signals:
		case sig = <-s.terms:
		default:
			return nil
		}
	}
	return sig
}

// release gives the lock back. It returns an error only if somebody has taken the lock away.
// If the cluster cannot be reached, the lock expires, and the command keeps its exit code.
// An expired hold is no loss either: the supervisor knows whether the command has ended in
// time. loud is for a user who is told nothing else.
func (l *Lock) release(w *witness, held *client.Held, loud bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), l.releaseTime())
	defer cancel()
	err := held.Release(ctx)
	w.awaitReleases(ctx)
	if w.takenAway() || errors.Is(err, client.ErrLockLost) && grantIsOver(err) {
		return exit.New(exit.Lost, fmt.Errorf("the lock %s was lost before the command finished: another client may have held it in the meantime", l.what()))
	}
	if loud {
		l.warnIfKept(w)
	}
	return nil
}

// warnIfKept tells of a release that has failed. It asks the witness: a hold that has expired
// does not tell how its release went, and a set tells only of one lock.
func (l *Lock) warnIfKept(w *witness) {
	if err := w.whyNotReleased(); err != nil {
		l.warn("the lock %s could not be released: %s; it will be free within %v, plus any time without a leader", l.what(), connect.Reason(err), l.ttl)
	}
}

// ended is how the command has ended.
func (l *Lock) ended(s *invocation, result supervise.Result, held holding) error {
	if result.Reason == supervise.LockLost && !grantIsOver(held.Err()) {
		result.Reason = supervise.OutOfTime // the hold and the watchdog give up at the same time
	}
	const over = "the command was terminated if it was still running" // after a stop, this process cannot know
	switch result.Reason {
	case supervise.OutOfTime:
		why := s.witness.whyNotRenewed()
		if cause, ok := errors.AsType[diagnostics.Cause](held.Err()); ok {
			why += ": " + cause.Error()
		}
		return exit.New(exit.Lost, fmt.Errorf("the lock %s could not be renewed in time%s; %s", l.what(), why, over))
	case supervise.LockLost:
		return exit.New(exit.Lost, fmt.Errorf("the lock %s was lost (%s); %s", l.what(), connect.Reason(held.Err()), over))
	case supervise.Unwatched:
		return exit.New(exit.OwnFault, errors.New("the watchdog was killed or stopped; the command was terminated so that it cannot outlive the lock"))
	}
	status, ok := result.State.Sys().(syscall.WaitStatus)
	if !ok || !status.Signaled() {
		return exit.Silent(result.State.ExitCode())
	}
	return exit.Silent(exit.Signal + int(status.Signal()))
}

// withInterrupt adds to end a ^C that the command has died of, or could not catch.
func (s *invocation) withInterrupt(result supervise.Result, end error) error {
	status, ok := result.State.Sys().(syscall.WaitStatus)
	switch {
	case result.Interrupted:
		return exit.WithSIGINT(cmp.Or(end, exit.Silent(exit.Interrupted)))
	case !ok || !status.Signaled() || status.Signal() != syscall.SIGINT:
		return end
	case s.cmd.Context().Err() != nil:
		return exit.WithSIGINT(end)
	case result.HadTerminal && result.Reason == supervise.ByItself: // else it may be the answer to our SIGTERM
		interruptJob() // without us, the ^C would have reached the script, too
		return exit.WithSIGINT(end)
	}
	return end
}
