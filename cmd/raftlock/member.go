package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/certs"
	"github.com/raftlock/raftlock/pb"
)

// memberEntry is a member as --json shows it.
type memberEntry struct {
	Name   string `json:"name"`
	Peer   string `json:"peer_address,omitempty"`
	Client string `json:"client_address,omitempty"`
	Leader bool   `json:"leader"`
	Voter  bool   `json:"voter"`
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
			"Adds a member. ADDRESS is the host:port at which the other members reach it. Then\nstart it with an empty data directory. It votes when it has caught up with the others.",
			func(ctx context.Context, m pb.MembersClient, args []string) error {
				_, err := m.Add(ctx, &pb.AddMemberRequest{Name: args[0], PeerAddress: args[1]})
				return err
			},
			"%s has a place; start it now, with an empty data directory",
		},
		{
			"replace NAME", "Let a member that has lost its disk come back",
			"Lets a member that has lost its data come back. Then start it with an empty data\ndirectory. The cluster refuses its old directory from now on.",
			func(ctx context.Context, m pb.MembersClient, args []string) error {
				_, err := m.Replace(ctx, &pb.ReplaceMemberRequest{Name: args[0]})
				return err
			},
			"%s can come back; start it now, with an empty data directory",
		},
		{
			"remove NAME", "Remove a member from the cluster",
			"Removes a member from the cluster. The cluster refuses its data directory from now on.",
			func(ctx context.Context, m pb.MembersClient, args []string) error {
				_, err := m.Remove(ctx, &pb.RemoveMemberRequest{Name: args[0]})
				return err
			},
			"%s is no member any more",
		},
		{
			"transfer NAME", "Hand the leadership to a member",
			"Makes NAME the leader. Use it before you shut down the leader's machine, for example.",
			func(ctx context.Context, m pb.MembersClient, args []string) error {
				_, err := m.Transfer(ctx, &pb.TransferLeadershipRequest{Name: args[0]})
				return err
			},
			"%s leads",
		},
	}
}

func memberCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "member",
		Short: "List and change the members of a cluster",
		Long: `Lists, adds, replaces and removes members, and moves the leadership. You can ask any
member. A change is done when a majority has it on disk. It is safe to repeat one.

If members serve other machines without client certificates, start them with
--allow-member-changes. Otherwise they refuse these commands.`,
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
	with := &connection{}
	cmd := &cobra.Command{
		Use: c.use, Short: c.short, Long: c.long, Args: exactly(strings.Fields(c.use)[1:]...),
		Example: "  raftlock member " + strings.NewReplacer("NAME", "n4", "ADDRESS", "10.0.0.4:7101").Replace(c.use),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := with.askMembers(cmd.Context(), true, func(ctx context.Context, m pb.MembersClient) error {
				return c.change(ctx, m, args)
			})
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), c.done+"\n", args[0])
			return err
		},
	}
	with.register(cmd)
	with.registerTimeout(cmd)
	return cmd
}

func memberListCommand() *cobra.Command {
	with, asJSON := &connection{}, false
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the members",
		Long:    "Lists the members of the cluster. To see which of them are up, use raftlock status.",
		Example: "  raftlock member list\n  raftlock member list --json",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			list := []memberEntry{}
			err := with.askMembers(cmd.Context(), false, func(ctx context.Context, m pb.MembersClient) error {
				answer, err := m.List(ctx, &pb.ListMembersRequest{})
				for _, m := range answer.GetMembers() {
					list = append(list, memberEntry{m.GetName(), m.GetPeerAddress(), m.GetClientAddress(), m.GetIsLeader(), m.GetIsVoter()})
				}
				return err
			})
			switch {
			case err != nil:
				return err
			case asJSON:
				return printJSON(cmd.OutOrStdout(), list)
			}
			return printMembers(cmd.OutOrStdout(), list)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON array")
	with.register(cmd)
	with.registerTimeout(cmd)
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
		rows = append(rows, []string{m.Name, part, orDash(m.Peer), orDash(m.Client)})
	}
	return table(out, rows)
}

// askMembers makes a call of the service raftlock.Members, at one endpoint after
// the other until one can be reached: any member takes any call, and to make one
// again is safe. changes is false for a call that only reads.
func (c *connection) askMembers(ctx context.Context, changes bool, call func(context.Context, pb.MembersClient) error) error {
	cfg, err := c.config()
	if err != nil {
		return err
	}
	secured, err := credentialsOf(&cfg)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, cfg.RequestTimeout)
	defer cancel()
	var failures []string
	unsure := false // an earlier endpoint may have made the change
	closed := 0     // endpoints without the service
	patience := cfg.RequestTimeout / time.Duration(len(cfg.Endpoints))
	for i, endpoint := range cfg.Endpoints {
		conn, err := grpc.NewClient("passthrough:///"+endpoint, grpc.WithTransportCredentials(secured), grpc.WithNoProxy())
		if err != nil {
			return misuse("--endpoints: %w", err)
		}
		members := pb.NewMembersClient(conn)
		if why := whySkip(ctx, members, patience, i == len(cfg.Endpoints)-1); why != "" {
			_ = conn.Close() // it was asked for no change
			failures = append(failures, endpoint+": "+why)
			continue
		}
		err = callWithinLimit(ctx, members, call)
		if e := conn.Close(); err == nil { // not joined: a status would read otherwise
			err = e
		}
		said, ok := status.FromError(err)
		if unsure && isFinal(said) {
			return fmt.Errorf("the change may have been made (%s); to its repeat the cluster says: %s; see `raftlock member list`", strings.Join(failures, "; "), said.Message())
		}
		if said.Code() == codes.Unimplemented {
			closed++
			failures = append(failures, endpoint+": it does not let clients see or change the members")
			continue
		}
		if !ok || said.Code() != codes.Unavailable || isVerdict(said) || ctx.Err() != nil {
			return membersError(err, changes)
		}
		unsure = unsure || changes && mayBeMade(said)
		failures = append(failures, endpoint+": "+dialling.ReplaceAllString(said.Message(), "$1"))
	}
	return noEndpointError(failures, closed == len(cfg.Endpoints), unsure)
}

// callWithinLimit repeats a call once if a limit has refused it. The read of whySkip may have
// used the caller's only call of this second.
func callWithinLimit(ctx context.Context, m pb.MembersClient, call func(context.Context, pb.MembersClient) error) error {
	err := call(ctx, m)
	if said := status.Convert(err); said.Code() != codes.ResourceExhausted || detailOf(said, "outcome") == "unknown" || brokeOff(said) {
		return err
	}
	select {
	case <-time.After(time.Second):
		return call(ctx, m)
	case <-ctx.Done():
		return err
	}
}

// noEndpointError says why no endpoint has taken a call of askMembers.
func noEndpointError(failures []string, allClosed, unsure bool) error {
	if allClosed {
		return errors.New("no endpoint lets clients see or change the members: restart one with --client-ca or --allow-member-changes (embed.Config.ServeMembers)")
	}
	if unsure {
		failures = append(failures, "the change may have been made, and to make it again is safe")
	}
	return explain(fmt.Errorf("%w: %s", client.ErrUnavailable, strings.Join(failures, "; ")))
}

func credentialsOf(cfg *client.Config) (credentials.TransportCredentials, error) {
	if cfg.TLS == nil {
		return insecure.NewCredentials(), nil
	}
	source, err := certs.Open(cfg.TLS, certs.Files(cfg.TLSFiles), nil)
	if err != nil {
		return nil, err
	}
	return source.Credentials(nil), nil
}

// whySkip tests a member with a read, unless it is the last one. It says why the next one should
// be asked instead, or "". The change itself has no such time limit, because it may take long at
// a healthy member.
func whySkip(ctx context.Context, m pb.MembersClient, patience time.Duration, last bool) string {
	if last {
		return ""
	}
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	_, err := m.List(limited, &pb.ListMembersRequest{})
	switch said := status.Convert(err); {
	case err == nil || ctx.Err() != nil:
	case limited.Err() != nil || said.Code() == codes.DeadlineExceeded:
		return "no answer in time"
	case errorDetail(said).GetCode() == pb.ErrorCode_NO_LEADER:
		return said.Message()
	}
	return ""
}

// errorDetail returns what a member adds to its errors, or nil.
func errorDetail(said *status.Status) *pb.ErrorDetail {
	for _, d := range said.Details() {
		if detail, ok := d.(*pb.ErrorDetail); ok {
			return detail
		}
	}
	return nil
}

// detailOf returns a detail of a member's error, or "".
func detailOf(said *status.Status, key string) string { return errorDetail(said).GetDetails()[key] }

// mayBeMade reports whether a call that found a member unavailable may have made its change.
func mayBeMade(said *status.Status) bool {
	return !unconnected.MatchString(said.Message()) && detailOf(said, "outcome") != "not_proposed"
}

// unconnected is how gRPC tells that a connection has failed before it could carry a call.
var unconnected = regexp.MustCompile(`Error while dialing|authentication handshake failed|error reading server preface`)

// isFinal reports whether a call was refused, or has failed at a member that answers. It says
// nothing about earlier attempts.
func isFinal(said *status.Status) bool {
	switch said.Code() {
	case codes.OK, codes.Unavailable, codes.Unimplemented, codes.DeadlineExceeded:
		return isRefusal(said)
	}
	return true
}

// brokeOff reports whether a call was sent, and has failed without a word about its outcome. A
// proxy may have reset the stream, or an interceptor may have failed after the handler.
func brokeOff(said *status.Status) bool {
	code := said.Code()
	reset := strings.Contains(said.Message(), "RST_STREAM") // gRPC gives some resets the codes of refusals
	failed := reset || code == codes.Internal || code == codes.Unknown || code == codes.Canceled
	return failed && detailOf(said, "outcome") == "" && !strings.Contains(said.Message(), "error while marshaling")
}

// isVerdict reports whether the cluster has judged a change. Other members would say the same.
func isVerdict(said *status.Status) bool { return detailOf(said, "change") != "" }

// isRefusal reports whether a call was refused, and has changed nothing.
func isRefusal(said *status.Status) bool {
	return said.Code() == codes.InvalidArgument || isVerdict(said) && detailOf(said, "outcome") != "unknown"
}

// membersError is a refusal in words for people.
func membersError(err error, changes bool) error {
	said, ok := status.FromError(err)
	switch {
	case err == nil:
		return nil
	case !ok:
		return err
	case isRefusal(said):
		return fmt.Errorf("the cluster refuses this: %s", reason(errors.New(said.Message())))
	case said.Code() == codes.DeadlineExceeded && !changes:
		return fmt.Errorf("no answer in time: %s", said.Message())
	case said.Code() == codes.DeadlineExceeded:
		return fmt.Errorf("no answer in time: %s; the change may have been made, and to make it again is safe", said.Message())
	case changes && brokeOff(said):
		return fmt.Errorf("%s; the change may have been made, and to make it again is safe", said.Message())
	}
	return errors.New(said.Message())
}
