package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
	"github.com/raftlock/raftlock/internal/serve/overview"
)

func getCommand() *cobra.Command {
	g := &getting{}
	cmd := &cobra.Command{
		Use:   "get NAME",
		Short: "Show one lock",
		Long: `Shows a lock's holder, fencing token and remaining TTL. For a shared lock or a semaphore,
it lists all holders. With --waiters, it also lists the queue in order. It says so if a
holder's instance is gone.

It then shows the lock's history: its contention in the last hour, and its recent expiries,
forced releases and deadlocks, with their reasons.

It exits with 1 if the lock is unknown: it was never acquired, or it has been free for
more than a minute. Its history is still shown.`,
		Example: `  raftlock get nightly-report
  raftlock get nightly-report --waiters
  raftlock get nightly-report --json | jq .token`,
		Args: flags.Exactly("NAME"),
		RunE: g.run,
	}
	cmd.Flags().BoolVar(&g.waiters, "waiters", false, "list the waiters in the queue")
	cmd.Flags().BoolVar(&g.json, "json", false, "print a JSON object")
	g.Register(cmd)
	g.RegisterLocal(cmd)
	g.RegisterTimeout(cmd)
	return cmd
}

type getting struct {
	connect.Flags
	waiters, json bool
}

func (g *getting) run(cmd *cobra.Command, args []string) (err error) {
	locks, err := g.Dial()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, locks.Close()) }()
	ctx, cancel := context.WithTimeout(cmd.Context(), g.Timeout())
	defer cancel()
	info, err := g.lookUp(ctx, cmd.ErrOrStderr(), locks, args[0])
	if err != nil && !errors.Is(err, client.ErrLockNotFound) {
		return connect.ExplainOutage(cmd.Context(), locks, err)
	}
	history := overview.ReadHistory(ctx, locks, func(lock string) bool { return lock == args[0] })
	history.Deadlocks = history.DeadlocksOf(args[0])
	if err != nil {
		return errors.Join(g.printForgotten(cmd.OutOrStdout(), args[0], history), notInTable(args[0], history))
	}
	if !g.waiters {
		info.WaitersInfo = nil
	}
	v := view.LockOf(info, time.Now())
	v.History = history
	connect.MarkGone(cmd.Context(), locks, &v)
	if g.json {
		return view.PrintJSON(cmd.OutOrStdout(), v)
	}
	return g.print(cmd.OutOrStdout(), v)
}

// printForgotten shows the history of a lock that the table no longer has, if there is any.
func (g *getting) printForgotten(out io.Writer, name string, history overview.History) error {
	switch {
	case len(history.Events)+len(history.Contended) == 0:
		return nil
	case g.json:
		return view.PrintJSON(out, view.Lock{Lock: name, History: history})
	}
	return errors.Join(view.Table(out, [][]string{{"lock", name}, {"holder", "nobody"}}), view.PrintHistory(out, history, view.ClockTime))
}

// lookUp asks for a listing, which has the holders. Any holder can block listings. Then it
// reads only the oldest holder, unless the queue is wanted.
func (g *getting) lookUp(ctx context.Context, errOut io.Writer, locks client.RaftLockClient, name string) (*client.LockInfo, error) {
	limit := g.Timeout()
	if !g.waiters {
		limit -= min(limit/3, connect.SilentAfter) // for the second read
	}
	listing, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	info, unlisted := locks.GetLockInfo(listing, &client.GetLockInfoRequest{LockID: name, IncludeWaiters: true})
	if g.waiters || !mayBeBlocked(unlisted) {
		return info, unlisted
	}
	info, err := locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: name})
	if err == nil && info.OwnerID != "" {
		fmt.Fprintf(errOut, "raftlock: if the lock is shared, its holders cannot be listed now: %s\n", connect.Reason(unlisted))
	}
	return info, err
}

// mayBeBlocked reports whether a listing has failed in a way that a plain read need not.
func mayBeBlocked(err error) bool {
	return errors.Is(err, client.ErrRateLimit) || errors.Is(err, client.ErrTimeout)
}

func notInTable(name string, history overview.History) error {
	if len(history.Events)+len(history.Contended) == 0 {
		return unknownLock(name)
	}
	return fmt.Errorf("the lock %s has been free for more than a minute, so only its history is known", name)
}

func unknownLock(name string) error {
	return fmt.Errorf("the lock %s was not found: it was never acquired, or it has been free for more than a minute", name)
}

func (g *getting) print(out io.Writer, v view.Lock) error {
	rows := [][]string{{"lock", v.Lock}}
	if v.Held {
		rows = append(rows,
			[]string{"holder", v.Holder()},
			[]string{"token", fmt.Sprint(v.Token)},
			[]string{"since", view.ClockTime(v.AcquiredAt)},
			[]string{"left", view.Span(v.Left)},
		)
	} else {
		rows = append(rows,
			[]string{"holder", "nobody"},
			[]string{"last token", fmt.Sprint(v.Token)},
			[]string{"free since", view.ClockTime(v.ModifiedAt)},
		)
	}
	if v.InstanceGone {
		rows = append(rows, []string{"instance", v.Instance + " is gone or shutting down; unless it renews, its grant ends in " + view.Span(v.Left)})
	} else if v.Instance != "" {
		rows = append(rows, []string{"instance", v.Instance})
	}
	if len(v.Metadata) > 0 {
		rows = append(rows, []string{"metadata", view.Pairs(v.Metadata)})
	}
	rows = append(rows, []string{"waiters", fmt.Sprint(v.Waiters)})
	for _, d := range v.History.Deadlocks {
		rows = append(rows, nil, []string{d.Text})
	}
	err := view.Table(out, rows)
	for _, rows := range [][][]string{shareRows(v.Shares), queueRows(v.Queue)} {
		if err == nil && len(rows) > 1 {
			err = view.Table(out, append([][]string{nil}, rows...))
		}
	}
	if err != nil {
		return err
	}
	return view.PrintHistory(out, v.History, view.ClockTime)
}

func shareRows(shares []view.Share) [][]string {
	rows := [][]string{{"HOLDER", "TOKEN", "PERMITS", "SINCE", "LEFT"}}
	for _, s := range shares {
		if s.InstanceGone {
			s.Owner += " (gone)"
		}
		rows = append(rows, []string{s.Owner, fmt.Sprint(s.Token), view.PermitsText(s.Weight, s.Limit), view.ClockTime(s.AcquiredAt), view.Span(s.Left)})
	}
	return rows
}

// queueRows has a column for permits only if somebody waits for a share.
func queueRows(queue []view.Waiter) [][]string {
	rows := [][]string{{"PLACE", "WAITER", "PRIORITY", "SINCE", "TIMES OUT IN"}}
	shares := slices.ContainsFunc(queue, func(w view.Waiter) bool { return w.Limit > 0 })
	if shares {
		rows[0] = append(rows[0], "PERMITS")
	}
	for _, w := range queue {
		row := []string{fmt.Sprint(w.Position), view.WithCaller(w.Client, w.Caller), fmt.Sprint(w.Priority), view.ClockTime(w.Since), view.Span(w.TimesOut)}
		if shares {
			row = append(row, view.PermitsText(w.Weight, w.Limit))
		}
		rows = append(rows, row)
	}
	return rows
}
