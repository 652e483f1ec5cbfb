package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
	"github.com/raftlock/raftlock/internal/adapter/recovery"
)

func backupCommand() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "backup --data-dir DIR FILE",
		Short: "Write the locks of a member to a file",
		Long: `Writes the locks that a member knows to FILE, for raftlock restore. The member may
run meanwhile. The command needs room for a copy of the data directory beside FILE.
If it is killed, the copy stays. A backup to that directory removes it after 12 hours.
An existing FILE is replaced. It must be a regular file.`,
		Example: "  raftlock backup --data-dir /var/lib/raftlock locks.backup",
		Args:    flags.Exactly("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if dir == "" {
				return exit.Misuse("--data-dir is required")
			}
			held, err := recovery.Backup(cmd.Context(), dir, args[0])
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "Wrote %s. Locks that are held: %d.\n", args[0], held)
			return err
		},
	}
	cmd.Flags().StringVar(&dir, "data-dir", "", "data `directory` of a member")
	flags.FromEnvironment(cmd, "data-dir")
	return cmd
}
