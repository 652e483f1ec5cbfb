package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
)

func statusCommand() *cobra.Command {
	s := &asking{}
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the health of each member",
		Long: `Shows each endpoint's name, role, applied log index, number of held locks and version,
and whether it can serve. The leader also reports the other members' versions and
replication lag.

It exits with 0 if all endpoints serve, with 1 if some do not, and with 69 if none answers.
Only the members in --endpoints affect the exit code, so list them all.

With --cluster, it lists all instances and shows how many voters can fail without losing
the quorum. It exits with 1 if there is no leader, a member is missing or does not serve,
the voters are changing, or there are two clusters (split brain). The address of any one
instance is enough, but some problems only show with several. A DNS name stands for all
of its addresses.`,
		Example: `  raftlock status --endpoints 10.0.0.1:7001,10.0.0.2:7001,10.0.0.3:7001
  raftlock status --cluster --endpoints billing-peers:7101 --secret-file lock.secret
  raftlock status --json`,
		Args: flags.Exactly(),
		RunE: s.run,
	}
	cmd.Flags().BoolVar(&s.json, "json", false, "print a JSON array, one object for each endpoint; with --cluster, one object")
	cmd.Flags().BoolVar(&s.cluster, "cluster", false, "check the whole cluster, as seen by the endpoints that answer")
	s.Register(cmd)
	s.RegisterLocal(cmd)
	s.RegisterTimeout(cmd)
	return cmd
}

type asking struct {
	connect.Flags
	json, cluster bool
}

// memberView is an endpoint's answer as --json shows it.
type memberView struct {
	Endpoint string              `json:"endpoint"`
	Serving  bool                `json:"serving"`
	Problem  string              `json:"problem,omitempty"`
	Warning  string              `json:"warning,omitempty"`
	Member   string              `json:"member,omitempty"`
	Role     string              `json:"role,omitempty"`
	Leader   string              `json:"leader,omitempty"`
	Term     uint64              `json:"term,omitempty"`
	Commit   uint64              `json:"commit_index,omitempty"`
	Applied  uint64              `json:"applied_index,omitempty"`
	Snapshot uint64              `json:"snapshot_index,omitempty"`
	Locks    int32               `json:"locks"`
	Waiters  int32               `json:"waiters"`
	Uptime   float64             `json:"uptime_seconds,omitempty"`
	Version  string              `json:"version,omitempty"`
	Peers    map[string]peerView `json:"peers,omitempty"`
	Roles    map[string]string   `json:"roles,omitempty"` // of all instances, if some are clients

	refused  bool // it has answered, but not with its status
	answered bool
	counted  bool   // Locks and Waiters are known: a policy may hide them
	message  string // of its health
}

// peerView is a member as its leader sees it.
type peerView struct {
	Match   uint64 `json:"match_index"`
	Lag     uint64 `json:"lag"`
	Active  bool   `json:"active"`
	Version string `json:"version,omitempty"`
}

func (s *asking) run(cmd *cobra.Command, _ []string) error {
	cfg, err := s.Config()
	if err != nil {
		return err
	}
	cfg.RetryPolicy = client.RetryPolicy{InitialBackoff: time.Millisecond} // once: to repeat is up to the user
	if s.cluster {
		return s.runCluster(cmd, cfg)
	}
	views := make([]memberView, len(cfg.Endpoints))
	errs := make([]error, len(cfg.Endpoints))
	var all sync.WaitGroup
	for i, endpoint := range cfg.Endpoints {
		one := cfg
		one.Endpoints = []string{endpoint}
		all.Go(func() { views[i], errs[i] = s.ask(cmd.Context(), one) })
	}
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if s.json {
		err = view.PrintJSON(cmd.OutOrStdout(), views)
	} else {
		err = errors.Join(s.print(cmd.OutOrStdout(), views), printRoles(cmd.OutOrStdout(), views))
		if lacksLeader(views) {
			cmd.PrintErrln("raftlock: no endpoint reports a leader; run `raftlock status --cluster` to check the quorum")
		}
	}
	if err != nil {
		return err
	}
	return statusCode(views, connect.ProxyAdvice(cfg.Endpoints))
}

// ask asks one endpoint. An answer that does not come is an answer, too; an error
// is an endpoint that cannot be one.
func (s *asking) ask(ctx context.Context, cfg client.Config) (v memberView, err error) {
	v.Endpoint = cfg.Endpoints[0]
	member, err := connect.Dial(cfg)
	if err != nil {
		return v, err
	}
	defer func() { err = errors.Join(err, member.Close()) }()
	status, err := member.GetStatus(ctx, &client.GetStatusRequest{IncludeReplicationDetails: true})
	if err != nil {
		v.Problem = strings.TrimPrefix(connect.Reason(err), v.Endpoint+": ")
		v.refused = connect.NotAdmitted(err)
		return v, nil
	}
	v.answered = true
	v.fill(status)
	if v.Applied != 0 { // a policy hides the members together with the indexes
		v.addMembers(ctx, member)
	}
	return v, nil
}

// addMembers adds the versions, and to a leader's peers the members that have not joined. It is
// a call of its own, because it can take a second. If it fails, the status still stands.
func (v *memberView) addMembers(ctx context.Context, endpoint client.Client) {
	status, err := endpoint.GetStatus(ctx, &client.GetStatusRequest{IncludeMembers: true})
	if err != nil {
		return
	}
	v.Roles = rolesOf(status.Members)
	for _, m := range status.Members {
		switch peer, known := v.Peers[m.Name]; {
		case m.Name == v.Member:
			v.Version = m.Version
		case known:
			peer.Version = m.Version
			v.Peers[m.Name] = peer
		case v.Member == v.Leader && !m.Answers:
			v.Peers[m.Name] = peerView{Lag: v.Commit}
		}
	}
}

func (v *memberView) fill(status *client.ClusterStatus) {
	if raft := status.RaftStatus; raft != nil {
		v.Member, v.Role, v.Leader, v.Term = raft.NodeID, raft.Role, raft.LeaderID, raft.Term
		v.Commit, v.Applied, v.Snapshot = raft.CommitIndex, raft.LastApplied, raft.SnapshotIndex
		v.Peers = map[string]peerView{}
		for name, peer := range raft.Replication {
			v.Peers[name] = peerView{Match: peer.MatchIndex, Lag: peer.ReplicationLag, Active: peer.IsActive}
		}
	}
	if stats := status.LockStats; stats != nil {
		v.Locks, v.Waiters = stats.ActiveLocksCount, stats.TotalWaitersCount
		v.counted = true
	}
	if health := status.Health; health != nil {
		v.Serving = health.Status == client.HealthStatusServing
		v.Uptime = health.Uptime.Round(time.Millisecond).Seconds()
		if v.Serving {
			v.message, v.Warning = health.Message, health.Warning
		} else {
			v.Problem = health.Message
		}
	}
}

func (s *asking) print(out io.Writer, views []memberView) error {
	rows := [][]string{{"ENDPOINT", "MEMBER", "ROLE", "LEADER", "TERM", "APPLIED", "LOCKS", "WAITERS", "UP", "VERSION", "STATE"}}
	var behind [][]string
	for _, v := range views {
		state := v.message
		if !v.Serving {
			state = "not serving: " + view.OrDash(v.Problem)
		}
		if !v.answered {
			state = "no answer: "
			if v.refused {
				state = "refused: "
			}
			rows = append(rows, []string{v.Endpoint, "-", "-", "-", "-", "-", "-", "-", "-", "-", state + v.Problem})
			continue
		}
		rows = append(rows, []string{
			v.Endpoint, view.OrDash(v.Member), view.OrDash(v.Role), view.OrDash(v.Leader), fmt.Sprint(v.Term), ifKnown(v.Applied != 0, v.Applied),
			ifKnown(v.counted, v.Locks), ifKnown(v.counted, v.Waiters), view.Span(v.Uptime), view.OrDash(v.Version), state,
		})
		for _, name := range slices.Sorted(maps.Keys(v.Peers)) {
			peer, alive := v.Peers[name], "no"
			if peer.Active {
				alive = "yes"
			}
			behind = append(behind, []string{name, fmt.Sprint(peer.Match), fmt.Sprint(peer.Lag), alive, view.OrDash(peer.Version)})
		}
	}
	if err := view.Table(out, rows); err != nil || len(behind) == 0 {
		return err
	}
	if _, err := fmt.Fprintln(out, "\nReplication, as reported by the leader:"); err != nil {
		return err
	}
	return view.Table(out, append([][]string{{"MEMBER", "HAS", "BEHIND BY", "ANSWERS", "VERSION"}}, behind...))
}

// rolesOf returns nil unless some instances are clients.
func rolesOf(members []*client.MemberStatus) map[string]string {
	if !slices.ContainsFunc(members, func(m *client.MemberStatus) bool { return m.Role == "Client" }) {
		return nil
	}
	roles := map[string]string{}
	for _, m := range members {
		roles[m.Name] = m.Role
	}
	return roles
}

func printRoles(out io.Writer, views []memberView) error {
	i := slices.IndexFunc(views, func(v memberView) bool { return v.Roles != nil })
	if i < 0 {
		return nil
	}
	rows := [][]string{{"INSTANCE", "ROLE"}}
	for _, name := range slices.Sorted(maps.Keys(views[i].Roles)) {
		rows = append(rows, []string{name, view.OrDash(views[i].Roles[name])})
	}
	_, err := fmt.Fprintln(out)
	return errors.Join(err, view.Table(out, rows))
}

// lacksLeader reports whether endpoints answer, but none serves or knows a leader.
func lacksLeader(views []memberView) bool {
	return slices.ContainsFunc(views, func(v memberView) bool { return v.answered }) &&
		!slices.ContainsFunc(views, func(v memberView) bool { return v.Serving || v.Leader != "" })
}

// ifKnown prints a number, or a dash if the member did not tell it.
func ifKnown(known bool, number any) string {
	if !known {
		return "-"
	}
	return fmt.Sprint(number)
}

// statusCode is the exit code: the table has said the rest, except for a proxy.
func statusCode(views []memberView, proxyAdvice string) error {
	answered, serving := 0, 0
	for _, v := range views {
		if v.answered || v.refused {
			answered++
		}
		if v.Serving {
			serving++
		}
	}
	switch {
	case answered == 0 && proxyAdvice != "":
		return exit.New(exit.NoCluster, errors.New(proxyAdvice))
	case answered == 0:
		return &exit.Error{Code: exit.NoCluster}
	case serving < len(views):
		return &exit.Error{Code: exit.Failed}
	}
	return nil
}
