package server

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
)

// registerJoin adds the flags of a cluster that chooses its voters.
func (s *Server) registerJoin(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringArrayVar(&s.cfg.Join, "join", nil, "a DNS name for all instances, or their `addresses`: host:port,...; the cluster then chooses its voters (docs/guides/join.md)")
	f.StringVar(&s.cfg.AdvertisePeer, "advertise-peer", "", "with --join: `address` at which other instances reach this one; default: its IP address")
	f.StringVar(&s.cfg.Zone, "zone", "", "with --join: `name` of this instance's zone; voters are spread over zones")
	f.IntVar(&s.cfg.Voters, "voters", 0, "with --join: `number` of voters, 3 or 5; default: 3")
	f.DurationVar(&s.cfg.VoterGrace, "voter-grace", 0, "with --join: how long a voter may be silent before it is replaced; default: 10s")
	f.DurationVar(&s.cfg.LeaveTimeout, "leave-timeout", 0, "with --join: how long a voter that stops waits for its successor; default: 20s")
	f.BoolVar(&s.cfg.Ephemeral, "ephemeral", false, "with --join: the data directory goes with this instance, so a voter gives its seat up when it stops")
	f.BoolVar(&s.cfg.AutoInit, "auto-init", false, "found a cluster without raftlock init; safe only if --join lists every instance that runs")
	f.DurationVar(&s.cfg.InitPause, "init-pause", 0, "with --auto-init: how long a new cluster grants nothing; give the longest TTL of your programs")
	flags.FromEnvironment(cmd, "join", "advertise-peer", "zone", "voters", "voter-grace", "leave-timeout", "ephemeral", "auto-init", "init-pause")
}

// applyJoin serves clients at the port of the peers, unless the command line gives them their own.
// With certificate files, the rules for policies need that port.
func (s *Server) applyJoin(cmd *cobra.Command) {
	if len(s.cfg.Join) > 0 && !cmd.Flags().Changed("listen-client") && s.peer.cert == "" && s.client.cert == "" {
		s.cfg.ListenClient = ""
	}
}

// withJoinFlags names flags instead of fields.
func withJoinFlags(text string) string {
	return strings.NewReplacer(
		"config: Join:", "--join:", "config: AdvertisePeer:", "--advertise-peer:", "config: Zone:", "--zone:", "config: Voters:", "--voters:",
		"config: VoterGrace:", "--voter-grace:", "config: LeaveTimeout:", "--leave-timeout:", "config: InitPause:", "--init-pause:", "AutoInit", "--auto-init",
	).Replace(text)
}
