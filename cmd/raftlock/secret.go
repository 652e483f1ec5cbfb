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
		Short: "Generate a cluster secret",
		Long: `Prints a random 256-bit cluster secret, from which instances derive their TLS certificates.
Anyone who has the secret has full control of the cluster. Give remote programs a client
certificate from raftlock cert instead.`,
		Example: "  (umask 077; raftlock secret > lock.secret)",
		Args:    flags.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), secret.New())
			return err
		},
	}
}
