package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
	"github.com/raftlock/raftlock/internal/base/secret"
)

type certFlags struct {
	secretFile, dir string
	valid           time.Duration
}

func certCommand() *cobra.Command {
	c := &certFlags{}
	cmd := &cobra.Command{
		Use:   "cert NAME --secret-file FILE",
		Short: "Issue a client certificate for a remote program",
		Long: `Issues a client certificate from the cluster secret, and writes NAME.pem, NAME.key and
NAME.ca.pem. NAME is the client's identity in the access policy. The certificate cannot
be used to join the cluster. To renew it, run the command again, which replaces the files.`,
		Example: `  raftlock cert billing --secret-file lock.secret
  raftlock ls --cert billing.pem --key billing.key --ca billing.ca.pem`,
		Args: flags.Exactly("NAME"),
		RunE: c.run,
	}
	f := cmd.Flags()
	f.StringVar(&c.secretFile, "secret-file", "", "`file` with the cluster's secret")
	f.StringVar(&c.dir, "dir", ".", "`directory` to write the files to")
	f.DurationVar(&c.valid, "valid-for", 90*24*time.Hour, "time until the certificate expires")
	flags.FromEnvironment(cmd, "secret-file")
	return cmd
}

func (c *certFlags) run(cmd *cobra.Command, args []string) error {
	name, expires := args[0], time.Now().Add(c.valid)
	switch err := (&access.Rights{Identity: name}).Validate(); {
	case err != nil:
		return exit.Misuse("%w", err)
	case strings.ContainsAny(name, `/\`):
		return exit.Misuse("NAME %q must not contain a slash: choose the directory with --dir", name)
	case c.valid <= 0:
		return exit.Misuse("--valid-for %v must be positive", c.valid)
	}
	_, keys, err := connect.ReadSecret(c.secretFile)
	if err != nil {
		return err
	}
	files, err := keys.Client(name, expires)
	if err != nil {
		return exit.Misuse("%w", err)
	}
	path := func(suffix string) string { return filepath.Join(c.dir, name+suffix) }
	contents := map[string][]byte{path(".pem"): files.Cert, path(".key"): files.Key, path(".ca.pem"): files.CA}
	for file := range contents {
		if old, _ := os.ReadFile(file); bytes.Contains(old, []byte(secret.Prefix)) {
			return exit.Misuse("%s holds a secret, and would be replaced: choose another NAME or --dir", file)
		}
	}
	for file, content := range contents {
		if err := writePrivate(file, content); err != nil {
			return err
		}
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "Wrote %s, %s and %s. The certificate expires at %s.\n",
		path(".pem"), path(".key"), path(".ca.pem"), expires.UTC().Format(time.RFC3339))
	return err
}

// writePrivate replaces a file with one that only its owner can read.
func writePrivate(name string, content []byte) error {
	file, err := os.CreateTemp(filepath.Dir(name), ".raftlock-cert-*")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(file.Name()) }() // it is gone after a success
	_, err = file.Write(content)
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	return os.Rename(file.Name(), name)
}
