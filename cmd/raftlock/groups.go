package main

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
	"github.com/raftlock/raftlock/internal/grouprecord"
)

func groupsCommand() *cobra.Command {
	l := &groupListing{}
	cmd := &cobra.Command{
		Use:   "groups [PATTERN]",
		Short: "List groups, with their leaders, instances and items",
		Long: `Lists the groups created with package group, sorted by name. Each group has one row with
its leader and its number of items, followed by one row per instance. PATTERN works as in
raftlock ls.

To see who owns an item, run raftlock get on its lock, which is NAME:group:item:ITEM.`,
		Example: `  raftlock groups
  raftlock groups 'shop*' --json`,
		Args: cobra.MaximumNArgs(1),
		RunE: l.run,
	}
	cmd.Flags().BoolVar(&l.json, "json", false, "print a JSON array")
	l.Register(cmd)
	l.RegisterLocal(cmd)
	l.RegisterTimeout(cmd)
	return cmd
}

type groupListing struct {
	connect.Flags
	json bool
}

func (l *groupListing) run(cmd *cobra.Command, args []string) (err error) {
	locks, err := l.Dial()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, locks.Close()) }()
	pattern := "*"
	if len(args) == 1 && args[0] != "" {
		pattern = args[0]
	}
	groups, err := grouprecord.List(cmd.Context(), locks, pattern)
	switch {
	case err != nil:
		return connect.Explain(err)
	case l.json:
		return view.PrintJSON(cmd.OutOrStdout(), groups)
	case len(groups) == 0:
		_, err := fmt.Fprintln(cmd.OutOrStdout(), "no groups")
		return err
	}
	return view.Table(cmd.OutOrStdout(), groupRows(groups))
}

func groupRows(groups []grouprecord.Status) [][]string {
	rows := [][]string{{"GROUP", "LEADER", "INSTANCE", "ITEMS"}}
	for _, g := range groups {
		items := strconv.Itoa(g.Items)
		if g.Unowned > 0 {
			items += fmt.Sprintf(" (%d without an owner)", g.Unowned)
		}
		if g.ListsDiffer {
			items += " (the item lists differ)"
		}
		rows = append(rows, []string{g.Name, view.OrDash(g.Leader), "", items})
		for _, i := range g.Instances {
			if i.Gone {
				i.ID += " (gone)"
			}
			rows = append(rows, []string{"", "", i.ID, strconv.Itoa(i.Items)})
		}
	}
	return rows
}
