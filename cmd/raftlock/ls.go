package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

func lsCommand() *cobra.Command {
	l := &listing{}
	cmd := &cobra.Command{
		Use:   "ls [PATTERN]",
		Short: "List locks",
		Long: `Lists the locks that are held, sorted by name. Each row shows the holder, the fencing token,
how long the lock has been held, the remaining TTL, and the number of waiters.

PATTERN must match the whole name: * matches any text, and ? matches one character.
Quote it so that the shell does not expand it.

The cluster remembers a released lock for one minute. Use --all to include those locks.`,
		Example: `  raftlock ls
  raftlock ls 'report-*' --contested
  raftlock ls --owner 'web-*' --json`,
		Args: cobra.MaximumNArgs(1),
		RunE: l.run,
	}
	f := cmd.Flags()
	f.BoolVar(&l.all, "all", false, "include recently released locks")
	f.BoolVar(&l.contested, "contested", false, "only locks that have waiters")
	f.BoolVar(&l.noJobRecords, "no-job-records", false, "hide the locks that store the state of scheduled jobs")
	f.StringVar(&l.owner, "owner", "", "only locks whose holder's name matches this `pattern`")
	f.Var(&l.metadata, "metadata", "only locks with this `key=value`")
	f.BoolVar(&l.json, "json", false, "print a JSON array")
	l.Register(cmd)
	l.RegisterLocal(cmd)
	l.RegisterTimeout(cmd)
	return cmd
}

type listing struct {
	connect.Flags
	all, contested bool
	noJobRecords   bool
	owner          string
	metadata       flags.Metadata
	json           bool
}

func (l *listing) run(cmd *cobra.Command, args []string) (err error) {
	locks, err := l.Dial()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, locks.Close()) }()
	filter := client.LockFilter{
		OwnerIDPattern: l.owner, OnlyHeld: !l.all, OnlyContested: l.contested, MetadataFilter: l.metadata,
	}
	if len(args) == 1 {
		filter.LockIDPattern = args[0]
	}
	views := []view.Lock{}
	for info, err := range client.Locks(cmd.Context(), locks, &filter) {
		if err != nil {
			return connect.ExplainOutage(cmd.Context(), locks, err)
		}
		if !l.noJobRecords || !jobrecord.StoresState(info) {
			views = append(views, view.LockOf(info, time.Now()))
		}
	}
	if l.json {
		return view.PrintJSON(cmd.OutOrStdout(), views)
	}
	if len(views) == 0 {
		_, err := fmt.Fprintln(cmd.OutOrStdout(), "no locks")
		return err
	}
	rows := [][]string{{"LOCK", "HOLDER", "TOKEN", "HELD", "LEFT", "WAITERS"}}
	for _, v := range views {
		held, left := "-", "-"
		if v.Held {
			held, left = view.Span(v.HeldFor), view.Span(v.Left)
		}
		rows = append(rows, []string{v.Lock, view.OrDash(v.Holder()), fmt.Sprint(v.Token), held, left, fmt.Sprint(v.Waiters)})
	}
	return view.Table(cmd.OutOrStdout(), rows)
}
