package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/grpcclient"
	"github.com/raftlock/raftlock/internal/join/operator"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
	"github.com/raftlock/raftlock/internal/serve/verdict"
)

// quorumAdvice follows the status of a cluster that has voters but no leader.
const quorumAdvice = `No leader is reachable. If this lasts longer than an election, the quorum (more than half of the voters) is lost or cut off.
To restore it, restart the missing voters with their data directories, or fix the network.
A cluster with an arbiter recovers by itself, at the latest after the grace period.
If the voters are permanently lost, shut their machines down, and recover. DURATION is the longest TTL of your programs:
  with --join or an arbiter:  raftlock recover --live --pause DURATION --dry-run
  fixed members:              stop ALL members, and run on each survivor: raftlock recover --data-dir DIR --pause DURATION --dry-run`

// arbiterAdvice replaces quorumAdvice if an instance cannot use the arbiter.
const arbiterAdvice = `There is no leader, and the arbiter is unavailable. Repair the arbiter, and locks resume by themselves. Do not run a recovery.`

// takeoverAdvice replaces quorumAdvice while an instance counts down to a takeover.
const takeoverAdvice = `Locks return by themselves after the takeover, or sooner if the missing voters return with their data directories.`

// clusterView is the result of status --cluster, as --json shows it.
type clusterView struct {
	Healthy          bool           `json:"healthy"`
	Leader           string         `json:"leader,omitempty"`
	Voters           int            `json:"voters"` // a member that does not answer counts as one
	FailureTolerance int            `json:"failure_tolerance"`
	Problems         []string       `json:"problems,omitempty"`
	Planned          bool           `json:"planned,omitempty"` // all problems belong to a planned change
	Instances        []instanceView `json:"instances,omitempty"`

	arbiterFails   bool
	awaitsTakeover bool // the first problem says when
}

type instanceView struct {
	Name     string   `json:"name"`
	Role     string   `json:"role,omitempty"`
	Version  string   `json:"version,omitempty"`
	Problem  string   `json:"problem,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

func (s *asking) runCluster(cmd *cobra.Command, cfg client.Config) error {
	// Members use their last reports again for so long. A voter that was stopped just before
	// this command must not seem to answer.
	clock.Clock{}.Sleep(cmd.Context(), nodebackend.SurveyLife)
	judged, err := surveyCluster(cmd.Context(), cfg, net.DefaultResolver.LookupHost)
	if err != nil {
		return connect.Explain(err)
	}
	v := viewOf(&judged)
	if s.json {
		err = view.PrintJSON(cmd.OutOrStdout(), v)
	} else {
		err = v.print(cmd.OutOrStdout())
	}
	if err == nil && !v.Healthy {
		return &exit.Error{Code: exit.Failed}
	}
	return err
}

// surveyCluster judges by all addresses of the endpoints. If none lists the voters, it also asks
// the leaders that they name: a non-member that no voter answers knows no more than that.
func surveyCluster(ctx context.Context, cfg client.Config, lookup func(context.Context, string) ([]string, error)) (verdict.Verdict, error) {
	witnesses, err := hearWitnesses(ctx, cfg, lookup)
	if err != nil {
		return verdict.Verdict{}, err
	}
	if v := verdict.Judge(witnesses...); v.Unknown == "" {
		return v, nil
	}
	cfg.DialOptions = append(slices.Clip(cfg.DialOptions), grpcclient.ProxyAs(cfg.Endpoints...))
	cfg.Endpoints = nil
	for _, w := range witnesses {
		if health := w.Status.Health; health != nil && health.RaftLeaderAddress != "" && len(w.Status.Members) > 0 {
			cfg.Endpoints = append(cfg.Endpoints, health.RaftLeaderAddress)
		}
	}
	cfg.Endpoints = slices.Compact(slices.Sorted(slices.Values(cfg.Endpoints)))
	leaders, _ := hearWitnesses(ctx, cfg, lookup) // without them, the verdict says what it lacks
	return verdict.Judge(append(witnesses, leaders...)...), nil
}

// hearWitnesses fails only if all addresses do.
func hearWitnesses(ctx context.Context, cfg client.Config, lookup func(context.Context, string) ([]string, error)) (witnesses []verdict.Witness, _ error) {
	answered, failed := operator.Survey[verdict.Witness]{
		Endpoints: cfg.Endpoints, Lookup: lookup,
		Ask: func(ctx context.Context, t operator.Target) (verdict.Witness, error) { return askWitness(ctx, cfg, t) },
	}.Run(ctx)
	if len(answered) == 0 && len(failed) > 0 {
		return nil, failed[0].Err
	}
	for _, r := range answered {
		witnesses = append(witnesses, r.Answer)
	}
	return witnesses, nil
}

func askWitness(ctx context.Context, cfg client.Config, t operator.Target) (verdict.Witness, error) {
	member, err := connect.DialAs(cfg, t.Address, t.Endpoint)
	if err != nil {
		return verdict.Witness{}, err
	}
	status, err := member.GetStatus(ctx, &client.GetStatusRequest{IncludeMembers: true})
	return verdict.Witness{Address: t.Address, Cluster: grpcclient.SteeringOf(member).ClusterID(), Status: status}, errors.Join(err, member.Close())
}

func viewOf(judged *verdict.Verdict) clusterView {
	v := clusterView{Healthy: judged.IsWell(), Leader: judged.Leader, Voters: judged.Voters, FailureTolerance: judged.FailureTolerance}
	if v.awaitsTakeover = judged.TakeoverIn > 0 && judged.IsDownEverywhere(); v.awaitsTakeover {
		v.Problems = []string{judged.Outage()}
	}
	for _, p := range judged.Problems {
		if !v.awaitsTakeover || !judged.RepeatsOutage(p) {
			v.Problems = append(v.Problems, p.Text)
		}
	}
	v.arbiterFails = judged.ArbiterFails
	v.Planned = len(v.Problems) > 0 && judged.Unknown == "" && !slices.ContainsFunc(judged.Problems, func(p verdict.Problem) bool { return !p.Planned })
	if judged.Unknown != "" {
		v.Problems = append(v.Problems, judged.Unknown)
	}
	for _, m := range judged.Members {
		v.Instances = append(v.Instances, instanceView{m.Name, m.Role, m.Version, m.Problem, m.Warnings})
	}
	return v
}

func (v *clusterView) print(out io.Writer) error {
	rows := [][]string{{"INSTANCE", "ROLE", "VERSION", "STATE"}}
	for _, i := range v.Instances {
		state := strings.Join(append([]string{cmp.Or(i.Problem, "serving")}, i.Warnings...), "; ")
		rows = append(rows, []string{i.Name, view.OrDash(i.Role), view.OrDash(i.Version), state})
	}
	lines, label := []string{""}, "PROBLEM: "
	if v.Planned {
		label = "PLANNED CHANGE: "
	}
	problems := v.Problems
	if v.awaitsTakeover {
		if _, err := fmt.Fprint(out, problems[0], "\n\n"); err != nil {
			return err
		}
		problems = problems[1:]
	}
	for _, problem := range problems {
		lines = append(lines, label+view.Harmless(problem))
	}
	switch {
	case v.Planned:
		lines = append(lines, "No action is needed, but stop no voter until this change is complete.")
	case v.awaitsTakeover:
		lines = append(lines, "", takeoverAdvice)
	case v.Leader == "" && v.arbiterFails:
		lines = append(lines, "", arbiterAdvice)
	case v.Leader == "" && v.Voters > 0:
		lines = append(lines, "", quorumAdvice)
	case v.Voters == 0:
	case v.Voters == 2 && v.FailureTolerance == 1:
		lines = append(lines, "Voters: 2. If one fails, the arbiter lets the other go on.")
	case v.FailureTolerance == 0:
		lines = append(lines, fmt.Sprintf("Voters: %d. The cluster loses its quorum if one more voter fails.", v.Voters))
	default:
		lines = append(lines, fmt.Sprintf("Voters: %d. The cluster can lose %d and keep its quorum.", v.Voters, v.FailureTolerance))
	}
	if err := view.Table(out, rows); err != nil {
		return err
	}
	_, err := fmt.Fprintln(out, strings.Join(lines, "\n"))
	return err
}
