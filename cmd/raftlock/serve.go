package main

import (
	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/output"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/server"
)

func serveCommand() *cobra.Command {
	s := &server.Server{}
	cmd := &cobra.Command{
		Use:   "serve --data-dir DIR (--join ADDRESS | --name NAME (--initial-cluster MEMBERS | --standalone))",
		Short: "Run a member of a cluster for programs that do not embed one",
		Long: `Runs one instance of a lock cluster. Use the same command line for the first start and
for restarts. To try it alone, give --standalone and a --name.

With --join and --secret-file, any number of instances choose their voters themselves,
and serve clients at the same port. At the first start they wait for raftlock init.

For fixed members, give all the same --initial-cluster instead of --join. Their first
start waits until all of them are up.

Without a secret, instances on several machines need --peer-cert, --peer-key and
--peer-ca. To serve other machines, also give --client-cert, --client-key, --client-ca
and --policy. On a network that you trust, fixed members may use --insecure instead.

When the member can serve, it prints one line on standard output:

  ready name=n1 client=127.0.0.1:7001 peer=127.0.0.1:7101

Its log goes to standard error. After SIGTERM or SIGINT, it hands over the leadership
and exits with 0. Waiters move to another member and keep their places. SIGHUP does
nothing. A member that fails exits with 1.

Every flag can come from the environment: --data-dir from RAFTLOCK_DATA_DIR, and so on.`,
		Example: `  raftlock serve --data-dir /var/lib/raftlock --join raftlock-peers:7101 --secret-file lock.secret
  raftlock serve --name n1 --data-dir /var/lib/raftlock --standalone
  raftlock serve --name n1 --data-dir d1 --listen-client 127.0.0.1:7001 \
    --listen-peer 127.0.0.1:7101 --initial-cluster n1=127.0.0.1:7101,n2=127.0.0.1:7102,n3=127.0.0.1:7103`,
		Args: cobra.NoArgs,
		RunE: output.Queued(s.Run),
	}
	s.Register(cmd)
	return cmd
}
