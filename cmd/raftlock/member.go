package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
	"github.com/raftlock/raftlock/pb"
)

// memberEntry is a member as --json shows it.
type memberEntry struct {
	Name   string `json:"name"`
	Peer   string `json:"peer_address,omitempty"`
	Client string `json:"client_address,omitempty"`
	Leader bool   `json:"leader"`
	Voter  bool   `json:"voter"`

	Answers *bool `json:"answers,omitempty"` // nil if it is not known
}

// memberChange is one of the commands that change something.
type memberChange struct {
	use, short, long string
	change           func(ctx context.Context, m pb.MembersClient, args []string) error
	done             string // what to tell, with the member's name
}

func memberChanges() []memberChange {
	return []memberChange{
		{
			"add NAME ADDRESS", "Add a new member",
			"Adds a member. ADDRESS is the host:port at which the other members reach it. Then\nstart it with an empty data directory. It becomes a voter once it has caught up.",
			func(ctx context.Context, m pb.MembersClient, args []string) error {
				_, err := m.Add(ctx, &pb.AddMemberRequest{Name: args[0], PeerAddress: args[1]})
				return err
			},
			"member %s added; start it now with an empty data directory",
		},
		{
			"replace NAME", "Let a member rejoin after it has lost its disk",
			"Allows a member that has lost its data to rejoin. Then start it with an empty data\ndirectory. The cluster refuses its old directory from now on.",
			func(ctx context.Context, m pb.MembersClient, args []string) error {
				_, err := m.Replace(ctx, &pb.ReplaceMemberRequest{Name: args[0]})
				return err
			},
			"member %s can rejoin; start it now with an empty data directory",
		},
		{
			"remove NAME", "Remove a member from the cluster",
			"Removes a member from the cluster. The cluster refuses its data directory from now on.",
			func(ctx context.Context, m pb.MembersClient, args []string) error {
				_, err := m.Remove(ctx, &pb.RemoveMemberRequest{Name: args[0]})
				return err
			},
			"member %s removed",
		},
		{
			"transfer NAME", "Transfer the leadership to a member",
			"Makes NAME the leader. Use it before you shut down the leader's machine, for example.",
			func(ctx context.Context, m pb.MembersClient, args []string) error {
				_, err := m.Transfer(ctx, &pb.TransferLeadershipRequest{Name: args[0]})
				return err
			},
			"leadership transferred to %s",
		},
	}
}

func memberCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "member",
		Short: "List and change the members of a cluster",
		Long: `Lists, adds, replaces and removes members, and transfers the leadership. You can send these
commands to any member. A change takes effect once a quorum has written it to disk.

If the outcome of a change is unknown, check raftlock member list before you retry. The name
may belong to a new member by then, which a second remove or replace would evict.

Members that serve other machines without client certificates reject these commands,
unless they were started with --allow-member-changes.`,
		Example: `  raftlock member list
  raftlock member replace n2
  raftlock member add n4 10.0.0.4:7101
  raftlock member transfer n3`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(memberListCommand())
	for _, c := range memberChanges() {
		cmd.AddCommand(memberChangeCommand(c))
	}
	return cmd
}

func memberChangeCommand(c memberChange) *cobra.Command {
	with := &connect.Flags{}
	cmd := &cobra.Command{
		Use: c.use, Short: c.short, Long: c.long, Args: flags.Exactly(strings.Fields(c.use)[1:]...),
		Example: "  raftlock member " + strings.NewReplacer("NAME", "n4", "ADDRESS", "10.0.0.4:7101").Replace(c.use),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := with.AskMembers(cmd.Context(), func(ctx context.Context, m pb.MembersClient) error {
				return c.change(ctx, m, args)
			})
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), c.done+"\n", args[0])
			return err
		},
	}
	with.Register(cmd)
	with.RegisterTimeout(cmd)
	return cmd
}

func memberListCommand() *cobra.Command {
	with, asJSON := &connect.Flags{}, false
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the members",
		Long:    "Lists the members of the cluster, and marks those that do not answer.\nUse raftlock status for details.",
		Example: "  raftlock member list\n  raftlock member list --json",
		Args:    flags.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			list := []memberEntry{}
			members, answers, err := with.ListMembers(cmd.Context())
			for _, m := range members {
				entry := memberEntry{Name: m.GetName(), Peer: m.GetPeerAddress(), Client: m.GetClientAddress(), Leader: m.GetIsLeader(), Voter: m.GetIsVoter()}
				if up, known := answers[entry.Name]; known {
					entry.Answers = &up
				}
				list = append(list, entry)
			}
			switch {
			case err != nil:
				return err
			case asJSON:
				return view.PrintJSON(cmd.OutOrStdout(), list)
			}
			return printMembers(cmd.OutOrStdout(), list)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON array")
	with.Register(cmd)
	with.RegisterTimeout(cmd)
	return cmd
}

func printMembers(out io.Writer, list []memberEntry) error {
	rows := [][]string{{"MEMBER", "PART", "PEERS REACH IT AT", "CLIENTS REACH IT AT"}}
	for _, m := range list {
		part := "voter"
		switch {
		case m.Leader:
			part = "leader"
		case !m.Voter:
			part = "learner"
		}
		row := []string{m.Name, part, view.OrDash(m.Peer), view.OrDash(m.Client)}
		if m.Answers != nil && !*m.Answers {
			row = append(row, "(does not answer)")
		}
		rows = append(rows, row)
	}
	return view.Table(out, rows)
}
