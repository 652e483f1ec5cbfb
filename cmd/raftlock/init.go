package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
	"github.com/raftlock/raftlock/internal/join/autopilot"
	"github.com/raftlock/raftlock/internal/join/bootstrap"
	"github.com/raftlock/raftlock/internal/join/operator"
	"github.com/raftlock/raftlock/internal/join/protocol"
)

type initFlags struct {
	connect.Flags
	request protocol.InitRequest
}

func initCommand() *cobra.Command {
	i := &initFlags{}
	cmd := &cobra.Command{
		Use:   "init --pause DURATION",
		Short: "Bootstrap a cluster of instances that were started with --join",
		Long: `Bootstraps a new cluster. Run it once, when at least three instances are up. To bootstrap
with one or two instances, pass their number as --expect. Set --endpoints to the value of
--join, or to the address of one instance. The command requires the cluster secret or an
instance's certificate.

To prevent split brain, it refuses if an address behind --join does not answer, or if an
instance has ever been in contact with a cluster. Make sure that no instance of an earlier
cluster is still running elsewhere.

--pause sets the recovery pause, during which the new cluster grants no locks, so that the
locks of an earlier cluster can expire. Use the longest TTL of your programs, or 0s if
there has never been a cluster.

It exits with 1 if a cluster exists or has existed, and with 69 after --timeout. The
bootstrap may still complete after a timeout: run the command again to find out.`,
		Example: "  raftlock init --endpoints billing-peers:7101 --secret-file lock.secret --pause 30s",
		Args:    flags.Exactly(),
		RunE:    i.run,
	}
	cmd.Flags().DurationVar(&i.request.Pause, "pause", 0, "recovery pause: how long the new cluster grants no locks; required")
	cmd.Flags().Int64Var(&i.request.TokenAbove, "token-above", 0, "highest `token` that your databases have seen; needed only if a clock is wrong")
	cmd.Flags().IntVar(&i.request.Expect, "expect", 0, "bootstrap only with exactly this `number` of instances; default: three or more")
	i.Register(cmd)
	i.RegisterTimeout(cmd)
	return cmd
}

func (i *initFlags) run(cmd *cobra.Command, _ []string) error {
	if !cmd.Flags().Changed("pause") {
		return exit.Misuse("--pause is required: use the longest TTL of your programs, or 0s if there has never been a cluster")
	}
	if err := i.request.Validate(); err != nil {
		return exit.Misuse("%w", err)
	}
	if cmd.Flags().Changed("expect") && i.request.Expect == 0 {
		return exit.Misuse("--expect must be at least 1")
	}
	switch err := operate(cmd, &i.Flags, func(ctx context.Context, o operator.Operator) error { return o.Init(ctx, i.request) }); {
	case errors.Is(err, operator.ErrServes):
		return errors.New("the cluster is already bootstrapped: there is nothing to do")
	case errors.Is(err, bootstrap.ErrClusterExists):
		return fmt.Errorf("%w, but it has no leader: restart voters to restore the quorum, or run `raftlock recover --live`", err)
	case err != nil:
		return err
	}
	text := "Cluster bootstrapped. " + describePause(i.request.Pause) + "\n"
	if n := i.request.Expect; n > 0 && n < autopilot.MinVoters {
		text += "With fewer than three instances, any failure loses the quorum until that instance restarts with its data directory.\n" +
			"To be able to replace instances, run them with Ephemeral (--ephemeral).\n"
	}
	_, err := io.WriteString(cmd.OutOrStdout(), text)
	return err
}

// describePause says when a new or recovered cluster begins to grant locks.
func describePause(pause time.Duration) string {
	if pause == 0 {
		return "There is no recovery pause."
	}
	return fmt.Sprintf("Locks are granted after a recovery pause of %v.", pause)
}
