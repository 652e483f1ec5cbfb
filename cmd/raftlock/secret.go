package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
	"github.com/raftlock/raftlock/internal/base/secret"
)

func secretCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "secret",
		Short: "Print a new secret for a cluster",
		Long: `Prints a random secret of 256 bits. Instances make their certificates from it.
Whoever has it can do everything in the cluster. Give remote programs a certificate
instead: raftlock cert.`,
		Example: "  (umask 077; raftlock secret > lock.secret)",
		Args:    flags.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), secret.New())
			return err
		},
	}
}
