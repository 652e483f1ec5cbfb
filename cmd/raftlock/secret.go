package main

import (
	"fmt"
	"io"
	"os"
	"runtime"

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
certificate from raftlock cert instead. If the output is a file, only its owner may read it
afterwards, except on Windows.`,
		Example: "  raftlock secret > lock.secret",
		Args:    flags.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := makePrivate(cmd.OutOrStdout()); err != nil {
				return fmt.Errorf("cannot keep other users from reading the output; write to a file of your own, or to a pipe: %w", err)
			}
			_, err := fmt.Fprintln(cmd.OutOrStdout(), secret.New())
			return err
		},
	}
}

// makePrivate takes the rights of group and others from a regular file. Windows has no such rights.
func makePrivate(out io.Writer) error {
	const groupAndOthers = 0o077
	file, isFile := out.(*os.File)
	if !isFile || runtime.GOOS == "windows" {
		return nil
	}
	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Mode()&groupAndOthers == 0 {
		return err
	}
	return file.Chmod(info.Mode() &^ groupAndOthers)
}
