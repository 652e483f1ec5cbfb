package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/supervise"
)

func onceCommand() *cobra.Command {
	o := &once{}
	cmd := &cobra.Command{
		Use:   "once NAME --every PERIOD [flags] -- COMMAND [ARG...]",
		Short: "Run a scheduled job on one machine",
		Long: `Put the same line into the crontab of several machines. One of them runs COMMAND.
The others wait for it, and run COMMAND only if it fails or its machine dies.
Give --wait: without it, a few seconds of outage at the start skip the run.

After a success, COMMAND does not run again for --every, counted from its start.
Choose that clearly shorter than the schedule: 20h for a nightly job, 50m for an
hourly one. --every must also be longer than the job, or a waiting machine may repeat
it. A new --every counts only from the next run. To run the job again sooner:
raftlock release NAME:done --force

COMMAND has succeeded if it exits with 0, and neither it nor a process that it left
running was told to end by a signal to raftlock. It runs at least once, not exactly
once: if its machine dies right after it, it runs again.

COMMAND runs under the lock NAME, as in raftlock lock. Exit codes:

  0    the job is done, here or elsewhere; nothing is printed
  75   not run: another machine runs it (--try), or --wait was over
  the others are those of raftlock lock`,
		Example: `  raftlock once nightly-report --every 20h --wait 3h -- /opt/report.sh`,
		Args:    o.arguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case !cmd.Flags().Changed("every"):
				return misuse("--every is missing: give 20h for a nightly job, 50m for an hourly one")
			case o.every < time.Second:
				return misuse("--every %v is too short: give at least 1s", o.every)
			}
			return o.run(cmd, o.runJob)
		},
	}
	cmd.Flags().DurationVar(&o.every, "every", 0, "the `period` in which the job does not run again; at most the cluster's longest TTL")
	o.registerFlags(cmd)
	return cmd
}

// once is the once command.
type once struct {
	locking
	every time.Duration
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

func (o *once) runJob(s *invocation) error {
	told := make(chan os.Signal, 1)
	signal.Notify(told, heeded(endings()...)...)
	defer signal.Stop(told)
	ctx, cancel := context.WithCancel(context.Background()) // not of cmd: a signal may be the command's
	defer cancel()
	var t *jobRun
	turns, finished := make(chan *jobRun), make(chan error, 1)
	err := o.acquire(s, func(wait context.Context) error {
		defer context.AfterFunc(wait, cancel)()
		go func() { finished <- o.call(ctx, s.witness, turns) }()
		select {
		case t = <-turns:
			s.undo = func() { t.result <- errNotDone; <-finished }
			return nil
		case err := <-finished:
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
	return o.runTurn(s, t, told, finished, cancel)
}

// call calls client.Once, and hands its turn to the goroutine that runs commands.
func (o *once) call(ctx context.Context, locks *witness, turns chan<- *jobRun) error {
	ran, err := client.Once(ctx, locks, o.name, o.every, func(ctx context.Context, token int64) error {
		t := &jobRun{ctx, token, make(chan error)}
		turns <- t
		return <-t.result
	}, o.options()...)
	if ran {
		ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), locks.firstRelease().Add(o.releaseTime()))
		defer cancel()
		locks.awaitReleases(ctx)
		o.warnIfKept(locks)
	}
	return err
}

// runTurn runs the command, and has its success recorded. A command that was told to end
// may exit with 0 although it has stopped halfway. That is no success.
func (o *once) runTurn(s *invocation, t *jobRun, told chan os.Signal, finished <-chan error, giveUp func()) error {
	result, err := o.supervise(s, t)
	// During an outage, Once tries to record until the hold expires. A signal ends that
	// after the present attempt.
	later, stop := signal.NotifyContext(context.Background(), heeded(endings()...)...)
	defer stop()
	signal.Stop(told) // now it has every signal that has come
	exited := err == nil && result.Reason == supervise.ByItself && result.State.Success()
	lost := grantIsOver(t.Err()) // if the hold has only expired, that was after the command's end
	if exited && !lost && len(told) == 0 {
		t.result <- nil
		defer context.AfterFunc(later, giveUp)()
		return o.succeeded(s.witness, <-finished)
	}
	t.result <- errNotDone
	<-finished
	if err != nil {
		return s.notRun(err)
	}
	end := o.ended(s, result, t)
	switch {
	case result.Reason == supervise.ByItself && (lost || s.witness.takenAway()):
		end = &exit{exitLost, fmt.Errorf("the lock %s was lost before the command had ended: the job does not count as done", o.what())}
	case exited:
		sig := <-told
		end = &exit{exitSignal + number(sig), fmt.Errorf("the command was told to end (%v): the job %s does not count as done", sig, o.name)}
	}
	return s.withInterrupt(result, end)
}

// succeeded is the end of a job whose command has succeeded. unrecorded is the error of Once.
// A lock that was forced after its last renewal shows only at the release, after the record.
func (o *once) succeeded(w *witness, unrecorded error) error {
	counts := ", but the job counts as done"
	if unrecorded != nil {
		const outcome = "succeeded, but that could not be recorded, so it may run again: "
		why := strings.TrimPrefix(reason(unrecorded), fmt.Sprintf("job %q %s", o.name, outcome)) // Once says it, too
		o.warn("the job %s has %s%s", o.name, outcome, why)
		counts = ""
	}
	if w.takenAway() {
		return &exit{exitLost, fmt.Errorf("the lock %s was lost before its release: another may have had it meanwhile%s", o.what(), counts)}
	}
	return nil
}
