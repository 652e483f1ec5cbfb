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
		Long: `Acquires the lock NAME, runs COMMAND, and releases the lock when COMMAND exits. The lock is
renewed while COMMAND runs. Machines that run the same command line take turns. If only one
of them should run COMMAND, use raftlock once. This command requires Linux.

COMMAND gets the lock's name in RAFTLOCK_LOCK and its fencing token in RAFTLOCK_TOKEN.
Send the token with every read and write, and have the receiver reject any token that is
lower than the highest it has seen.

With --shared or --permits, several commands hold the lock at the same time, each with its
own token. RAFTLOCK_FLOOR is the lowest token that was valid when COMMAND started.

If the lock cannot be renewed, a watchdog process terminates COMMAND and its descendants
before another holder can get the lock. It sends SIGTERM, then SIGKILL after --kill-after,
even if raftlock hangs or is killed. If the whole machine is suspended, the watchdog cannot
act, and only the fencing token protects your data.

If COMMAND exits and leaves processes running, raftlock keeps the lock until they finish,
for up to --linger. Then it terminates them and prints a warning. The exit code is still
that of COMMAND. To start a daemon that outlives the lock, use setsid. It is spared only
if COMMAND and all its other processes exit by themselves.

raftlock lock connects through HTTPS_PROXY if it is set. To connect directly, list the
members in NO_PROXY.

Each process gets a signal as it would without raftlock: one for raftlock alone reaches only
COMMAND, and one for raftlock's process group also reaches COMMAND's children. That holds for
TERM, INT, HUP, QUIT, USR1, USR2, ALRM, and the real-time signals 35 to 64. TSTP, CONT and
WINCH always go to COMMAND's whole process group.

If COMMAND ends after TERM, HUP, INT or QUIT, its remaining processes are told to stop.
raftlock keeps the lock until they have, and prints what it waits for. It kills them only
if you pass --kill-after, if you send a second signal, or if the lock is lost.

Exit codes:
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
