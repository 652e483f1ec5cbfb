package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
	"github.com/raftlock/raftlock/internal/adapter/instance"
	"github.com/raftlock/raftlock/internal/adapter/peerwire"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/cluster/autopilot"
)

type initFlags struct {
	connect.Flags
	request instance.InitRequest
}

func initCommand() *cobra.Command {
	i := &initFlags{}
	cmd := &cobra.Command{
		Use:   "init --pause DURATION",
		Short: "Found a cluster of instances that were started with --join",
		Long: `Founds a cluster. Run it once, when at least three instances are up. Give the address
of one of them, or of --join, as --endpoints. It needs the secret, or an instance's
certificate.

It refuses unless every address behind --join answers, and no instance has ever met a
cluster. Make sure that no instance of an earlier cluster runs anywhere else.

The new cluster grants nothing for --pause, so that holders of an earlier cluster run
out. Give the longest TTL of your programs, or 0s if there has never been a cluster.

It exits with 1 if a cluster exists or has existed, and with 69 after --timeout.`,
		Example: "  raftlock init --endpoints billing-peers:7101 --secret-file lock.secret --pause 30s",
		Args:    flags.Exactly(),
		RunE:    i.run,
	}
	cmd.Flags().DurationVar(&i.request.Pause, "pause", 0, "how long the new cluster grants nothing; required")
	cmd.Flags().Int64Var(&i.request.TokenAbove, "token-above", 0, "the greatest `token` that your databases have seen; needed only if a clock is wrong")
	i.Register(cmd)
	i.RegisterTimeout(cmd)
	return cmd
}

func (i *initFlags) run(cmd *cobra.Command, _ []string) error {
	if !cmd.Flags().Changed("pause") {
		return exit.Misuse("--pause is required: give the longest TTL of your programs, or 0s if there has never been a cluster")
	}
	if err := i.request.Validate(); err != nil {
		return exit.Misuse("%w", err)
	}
	cfg, err := i.Config()
	if err != nil {
		return err
	}
	source, err := certs.Open(cfg.TLS, certs.Files(cfg.TLSFiles), nil)
	if err != nil {
		return err
	}
	transport := peerwire.NewDialer(source, peerwire.CheckHost, nil)
	defer func() { _ = transport.Close() }() // it has no listener that could fail
	ctx, cancel := context.WithTimeout(cmd.Context(), cfg.RequestTimeout)
	defer cancel()
	switch err := instance.Init(ctx, transport, cfg.Endpoints, i.request); {
	case errors.Is(err, autopilot.ErrClusterExists):
		return fmt.Errorf("%w: see `raftlock status`; if it has lost its majority, see docs/guides/join.md", err)
	case errors.Is(err, context.DeadlineExceeded):
		return exit.New(exit.NoCluster, errors.New(view.Harmless(err.Error())))
	case err != nil:
		return err
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "The cluster is founded. It grants locks after %v.\n", i.request.Pause)
	return err
}
