package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
)

func watchCommand() *cobra.Command {
	w := &watching{}
	cmd := &cobra.Command{
		Use:   "watch [PATTERN]",
		Short: "Print locks as they are acquired and released",
		Long: `Prints a line for each lock that matches PATTERN, and another line whenever such a lock is
granted or freed. Changes in quick succession may be merged into one line. PATTERN works as
in raftlock ls. Press Ctrl-C to quit.

If the cluster stops answering, watch reports that on standard error and keeps retrying.
When the cluster is back, it prints all matching locks again.

Exit codes:

  69   no member answered within --timeout at startup
  130  interrupted with Ctrl-C, which is the normal way to quit`,
		Example: `  raftlock watch 'worker/*'
  raftlock watch scheduler --json`,
		Args: cobra.MaximumNArgs(1),
		RunE: w.run,
	}
	cmd.Flags().BoolVar(&w.json, "json", false, "print a JSON object on each line")
	w.Register(cmd)
	w.RegisterLocal(cmd)
	w.RegisterTimeout(cmd)
	return cmd
}

type watching struct {
	connect.Flags
	json bool
}

func (w *watching) run(cmd *cobra.Command, args []string) (err error) {
	locks, err := w.Dial()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, locks.Close()) }()
	ctx, pattern := cmd.Context(), strings.Join(args, "")
	if err := reach(ctx, locks, pattern); err != nil {
		return err
	}
	var failure error
	for lock, err := range client.Watch(ctx, locks, pattern) {
		if err != nil && failure == nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "raftlock: watch interrupted, so changes may be missed; retrying: %s\n", connect.Reason(err))
		}
		if failure = err; err != nil {
			continue
		}
		if err := w.print(cmd.OutOrStdout(), view.LockOf(lock, time.Now())); err != nil {
			return err
		}
	}
	if ctx.Err() != nil {
		return exit.Silent(exit.Interrupted)
	}
	return connect.Explain(failure)
}

// reach finds out whether there is a cluster. Watch cannot tell: it yields nothing while
// no lock matches.
func reach(ctx context.Context, locks client.RaftLockClient, pattern string) error {
	_, err := locks.GetLocks(ctx, &client.GetLocksRequest{Filter: &client.LockFilter{LockIDPattern: pattern}, Limit: 1})
	return connect.Explain(err)
}

func (w *watching) print(out io.Writer, v view.Lock) error {
	if w.json {
		return view.PrintJSONLine(out, v)
	}
	line := view.Harmless(v.Lock) + " is free"
	if v.Held {
		line = fmt.Sprintf("%s is held by %s, token %d", view.Harmless(v.Lock), view.Harmless(v.Holder()), v.Token)
	}
	if len(v.Metadata) > 0 {
		line += ", " + view.Pairs(v.Metadata)
	}
	now := time.Now()
	_, err := fmt.Fprintln(out, view.ClockTime(&now), line)
	return err
}
