package lockrun

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/poll"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/supervise"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/schedule"
)

// Cron is the cron command.
type Cron struct {
	Lock
	expression, catchUp string
	reading             ExpressionFlags
	maxHold, drain      time.Duration
	maxAttempts         int
	permanent           []int      // exit codes
	supervising         sync.Mutex // held during a run, whose supervisor needs the exit statuses
}

// Register adds the flags of cron to cmd.
func (c *Cron) Register(cmd *cobra.Command) {
	f := cmd.Flags()
	c.reading.Register(cmd)
	f.DurationVar(&c.drain, "drain", callctx.DefaultDrain, "how long a running COMMAND may continue after a shutdown signal")
	f.IntVar(&c.maxAttempts, "max-attempts", 0, "give up on a due time after this `number` of failed or interrupted runs; default: no limit")
	f.IntSliceVar(&c.permanent, "permanent-exit-code", nil, "give up on a due time if COMMAND exits with this `code`; repeatable")
	f.StringVar(&c.catchUp, "catch-up", "newest", "`which` missed due times to run: newest, all or none")
	f.DurationVar(&c.maxHold, "max-hold", 0, "terminate a run after this time and count it as failed; default: no limit")
	c.registerHoldFlags(cmd)
}

// Arguments reads NAME EXPRESSION -- COMMAND [ARG...].
func (c *Cron) Arguments(cmd *cobra.Command, args []string) error {
	if cmd.ArgsLenAtDash() != 2 || len(args) == 2 {
		return fmt.Errorf(`expected a name, an expression in quotes, and a command: %s NAME "0 2 * * *" -- COMMAND`, cmd.CommandPath())
	}
	c.name, c.expression, c.command = args[0], args[1], args[2:]
	return nil
}

// Run runs the program at its due times, until a signal comes.
func (c *Cron) Run(cmd *cobra.Command, _ []string) error {
	opts, err := c.reading.Options(cmd, c.expression)
	catchUp, known := map[string]schedule.CatchUp{"newest": schedule.Newest, "all": schedule.All, "none": schedule.None}[c.catchUp]
	switch {
	case err != nil:
		return err
	case !known:
		return exit.Misuse("invalid --catch-up %q: use newest, all or none", c.catchUp)
	case c.maxHold < 0:
		return exit.Misuse("--max-hold %v must not be negative", c.maxHold)
	case c.drain < 0:
		return exit.Misuse("--drain %v must not be negative", c.drain)
	case c.maxAttempts < 0:
		return exit.Misuse("--max-attempts %d must not be negative", c.maxAttempts)
	case slices.ContainsFunc(c.permanent, func(code int) bool { return code < 1 || code > 255 }):
		return exit.Misuse("--permanent-exit-code must be 1 to 255")
	}
	opts = append(opts, schedule.WithCatchUp(catchUp), schedule.WithDrain(c.drain), schedule.WithMaxAttempts(c.maxAttempts))
	return c.run(cmd, func(s *invocation) error {
		return c.runSchedule(s, opts...)
	})
}

func (c *Cron) runSchedule(s *invocation, opts ...schedule.Option) error {
	ctx, stop := signal.NotifyContext(s.cmd.Context(), exit.Heeded(endings()...)...)
	defer stop()
	defer c.reapBetweenRuns()()
	s.witness.reserve = c.grace + c.guard()
	opts = append(opts, schedule.WithLock(c.options()...), schedule.OnError(c.report),
		schedule.OnWarning(func(warning string) { c.warn("the job %s: %s", c.name, warning) }))
	if c.maxHold > 0 {
		opts = append(opts, schedule.WithLock(client.WithMaxHold(c.maxHold)))
	}
	err := schedule.Run(ctx, s.witness, c.name, c.expression, func(ctx context.Context, due time.Time, token int64) error {
		c.due = due.Format(time.RFC3339)
		return c.runCommand(s, &jobRun{ctx: ctx, token: token})
	}, opts...)
	c.releaseRest(s)
	switch {
	case ctx.Err() != nil:
		return nil
	case errors.Is(err, client.ErrInvalidArgument):
		return exit.Misuse("%s", connect.Reason(err))
	}
	return connect.Explain(err)
}

// reapBetweenRuns collects the daemons of earlier runs, which have fallen to this process, when they end.
func (c *Cron) reapBetweenRuns() (stop func()) {
	children := make(chan os.Signal, 1)
	signal.Notify(children, ofChildren()...)
	go func() {
		for range children {
			c.supervising.Lock()
			supervise.ReapChildren()
			c.supervising.Unlock()
		}
	}()
	return func() {
		signal.Stop(children)
		close(children)
	}
}

// runCommand gives each run its own signals, so that none from between two runs is passed on.
// A signal that ends cron ends the run's context after --drain. The command is then asked to stop.
func (c *Cron) runCommand(all *invocation, run *jobRun) error {
	s := &invocation{cmd: all.cmd, path: all.path, witness: all.witness, signals: make(chan os.Signal, SignalRoom)}
	signal.Notify(s.signals, exit.Heeded(endings()...)...) // see supervise.Spec.Stop
	defer signal.Stop(s.signals)
	if c.maxHold > 0 { // a run that reaches it is retried, so leftover processes must end before
		s.limit = supervise.Now().Add(c.maxHold)
	}
	c.supervising.Lock()
	held, unwatch := watchRun(s, run)
	result, err := c.supervise(s, held)
	unwatch()
	c.supervising.Unlock()
	switch {
	case err != nil:
		return s.notRun(err)
	case result.Reason != supervise.ByItself:
		return c.ended(s, result, held)
	case result.Stopped: // it may have stopped halfway, whatever its exit code
		return errors.New("a shutdown has stopped the command")
	case result.Broadcast: // it may have stopped halfway, whatever its exit code
		return errors.New("the command got the shutdown signal along with raftlock; with systemd, set KillMode=mixed to let it finish")
	case slices.Contains(c.permanent, result.State.ExitCode()):
		return schedule.Permanent(errors.New(result.State.String()))
	case !result.State.Success():
		return s.withInterrupt(result, errors.New(result.State.String()))
	case result.CutShort != "": // a repeat would do the command's work again, and end in the same way
		return schedule.Permanent(errCutShort)
	}
	return nil
}

// watchRun tells the two reasons apart for which the context of a run ends. At the end of --drain, it
// closes s.stop, and the lock is still renewed. The run that it returns ends only with the lock.
func watchRun(s *invocation, run *jobRun) (held *jobRun, unwatch func()) {
	ctx, end := context.WithCancelCause(context.Background())
	stop := make(chan struct{})
	s.stop = stop
	var watcher sync.WaitGroup
	watcher.Go(func() {
		select {
		case <-ctx.Done():
			return
		case <-run.Done():
		}
		loss := run.Err()
		if !errors.Is(loss, client.ErrLockLost) {
			close(stop)
			_ = poll.Until(ctx, func() bool { loss = s.witness.refusal(); return loss != nil }) // or until unwatch
		}
		end(loss)
	})
	return &jobRun{ctx: ctx, token: run.token}, func() { end(nil); watcher.Wait() }
}

func (c *Cron) report(due time.Time, err error) {
	if errors.Is(err, schedule.ErrClock) {
		c.warn("the job %s: %v", c.name, err)
		return
	}
	if due.IsZero() {
		c.warn("the job %s is waiting for the cluster: %s", c.name, connect.Reason(err))
		return
	}
	c.warn("the job %s, due at %s, has failed: %s", c.name, due.Format(time.RFC3339), connect.Reason(err))
}
