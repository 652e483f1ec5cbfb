package main

import (
	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/lockrun"
)

func lockCommand() *cobra.Command {
	l := &lockrun.Lock{}
	cmd := &cobra.Command{
		Use:   "lock NAME [flags] -- COMMAND [ARG...]",
		Short: "Run a command while holding a lock",
		Long: `Waits for the lock NAME, and runs COMMAND. It renews the lock while COMMAND runs, and
releases it afterwards. Machines that run the same line take turns. If only one of
them should run COMMAND, use raftlock once.

COMMAND gets the lock's name in RAFTLOCK_LOCK, and its fencing token in RAFTLOCK_TOKEN.
Send the token with every read and write, and let the receiver refuse smaller ones
than it has seen.

raftlock lock connects through HTTPS_PROXY, if that is set. To avoid that, list the
members in NO_PROXY.

With --shared or --permits, several commands hold the lock at the same time. Each
has its own token. RAFTLOCK_FLOOR is the smallest one that was valid at the start.

If the lock cannot be renewed, a watchdog process ends COMMAND's process group before
another holder can get the lock. It sends SIGTERM, and SIGKILL after --kill-after.
That also works if raftlock hangs or is killed. Processes that COMMAND leaves running
are ended in the same way, before the release. This needs Linux. The watchdog cannot
help if the whole machine is paused: only the token can.

These signals are passed on to COMMAND: HUP, INT, QUIT, TERM, USR1, USR2, ALRM, TSTP,
CONT, and the real-time signals 35 to 64. Exit codes:
` + lockrun.ExitCodes,
		Example: `  raftlock lock nightly-report --ttl 30s -- ./report --month 2026-11
  raftlock lock deploy --try -- make deploy || echo "somebody else deploys"
  raftlock lock encoder --permits 1/5 -- ./encode film.mov
  raftlock lock account/17 --and account/42 -- ./transfer
  raftlock lock device-7 --wait 1m -- sh -c 'flash --token $RAFTLOCK_TOKEN fw.bin'`,
		Args: l.Arguments,
		RunE: l.Run,
	}
	l.Register(cmd)
	return cmd
}
