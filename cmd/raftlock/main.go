package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	_ "time/tzdata" // a container may have no zone files

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/output"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/supervise"
	"github.com/raftlock/raftlock/internal/base/buildinfo"
	"github.com/raftlock/raftlock/internal/base/settings"
)

func main() {
	if mode, ok := supervise.Hidden(os.Args); ok {
		for _, sig := range mode.Ignore {
			signal.Ignore(sig)
		}
		os.Exit(mode.Run(os.Stdin, os.Stdout, os.Stderr))
	}
	// A reader that has gone (raftlock demo | head) becomes an error of the
	// write, so that the demo can clean up behind itself.
	signal.Ignore(syscall.SIGPIPE)
	ctx, stop := signal.NotifyContext(context.Background(), exit.Heeded(os.Interrupt, syscall.SIGTERM)...)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	code, err := execute(ctx, os.Args[1:], os.Stdout, os.Stderr)
	if exit.EndsScript(err) {
		exit.DieOf(syscall.SIGINT)
	}
	os.Exit(code)
}

// execute is the program without its process. It has printed the error that it returns.
func execute(ctx context.Context, args []string, out, errOut io.Writer) (code int, err error) {
	root := rootCommand()
	root.InitDefaultHelpCmd() // so that UseParsers sees it
	flags.UseParsers(root)
	root.SetArgs(args)
	root.SetOut(out)
	root.SetErr(errOut)
	parsed := false
	root.PersistentPreRun = func(cmd *cobra.Command, _ []string) {
		parsed = true
		if cmd.Name() == "serve" { // it warns in the format of its log
			return
		}
		for _, warning := range settings.Warnings() {
			output.WriteLast(ctx, errOut, "raftlock: warning: "+warning+"\n")
		}
	}
	cmd, err := root.ExecuteContextC(ctx)
	err = connect.NameLocal(cmd, connect.NameJoin(cmd, connect.NameProxy(cmd, err)))
	var message strings.Builder
	code = exit.Report(ctx, err, cmd.CommandPath(), parsed, &message)
	if message.Len() == 0 || output.WriteLast(ctx, errOut, message.String()) {
		return code, err
	}
	code = exit.Signal + exit.SignalNumber(exit.SignalOf(ctx))
	return code, exit.New(code, context.Cause(ctx))
}

func rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "raftlock",
		Short: "Distributed locks with fencing tokens, on raft",
		Long: `raftlock runs commands under a distributed lock, inspects locks and jobs, and operates
a lock cluster. To see a cluster at work, run: raftlock demo

Beside an instance that has an arbiter, commands such as ls, get and status need no flags.
Elsewhere, they take the cluster's addresses from --endpoints. A flag marked
[$RAFTLOCK_...] can also be set through that environment variable. The cluster secret is
read from RAFTLOCK_SECRET, unless you pass --secret-file, a TLS flag or --insecure.`,
		Example:           "  raftlock lock nightly-report -- ./report\n  raftlock ls\n  raftlock status",
		Version:           buildinfo.Version(),
		SilenceErrors:     true, // run prints the error, once
		SilenceUsage:      true,
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
	}
	root.AddCommand(
		lockCommand(), onceCommand(), cronCommand(), jobsCommand(), jobCommand(), groupsCommand(), watchCommand(), lsCommand(), getCommand(), releaseCommand(), statusCommand(), topCommand(), memberCommand(),
		serveCommand(), recoverCommand(), backupCommand(), restoreCommand(), demoCommand(), checkCommand(), versionCommand(),
		secretCommand(), certCommand(), initCommand(), uiCommand(),
	)
	return root
}
