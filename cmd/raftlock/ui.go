package main

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/httpserver"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/internal/serve/statuspage"
)

func uiCommand() *cobra.Command {
	u := &ui{}
	cmd := &cobra.Command{
		Use:   "ui",
		Short: "Show the status page in your browser",
		Long: `Serves the status page on this machine and prints its URL. Press Ctrl-C to quit.

The page is read-only, and shows what your secret or certificate is allowed to see. The URL
contains a random key that keeps other users of this machine out, so do not share it.

It exits with 69 if no member answers at startup.`,
		Example: `  raftlock ui --endpoints billing-peers:7101 --secret-file lock.secret`,
		Args:    cobra.NoArgs,
		RunE:    u.run,
	}
	cmd.Flags().Uint16Var(&u.port, "port", 0, "`port` to listen on at 127.0.0.1; default: any free port")
	u.Register(cmd)
	u.RegisterLocal(cmd)
	u.RegisterTimeout(cmd)
	return cmd
}

type ui struct {
	connect.Flags
	port uint16
}

func (u *ui) run(cmd *cobra.Command, _ []string) (err error) {
	locks, err := u.Dial()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, locks.Close()) }()
	ctx := cmd.Context()
	if _, err := locks.GetStatus(ctx, &client.GetStatusRequest{}); err != nil { // it needs no leader
		return connect.Explain(err)
	}
	address, stop, err := httpserver.ListenPrivate(u.port, statuspage.New(statuspage.Config{
		ClientOf: func(http.ResponseWriter, *http.Request) (overview.Source, error) { return locks, nil },
		Done:     ctx.Done(),
	}))
	if err != nil {
		return fmt.Errorf("--port: %w", err)
	}
	defer stop()
	if _, err := fmt.Fprintln(cmd.OutOrStdout(), address); err != nil {
		return err
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "Open this address in your browser. Press Ctrl-C to quit.")
	<-ctx.Done()
	return nil
}
