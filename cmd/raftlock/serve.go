package main

import (
	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/output"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/server"
)

func serveCommand() *cobra.Command {
	s := &server.Server{}
	cmd := &cobra.Command{
		Use:   "serve (--arbiter LEASE | --data-dir DIR (--join ADDRESS | --name NAME --initial-cluster MEMBERS | --standalone))",
		Short: "Run a lock server for programs that do not embed one",
		Long: `Runs one instance of a lock cluster. Use the same command line for the first start and
for restarts. To try a single instance, pass --standalone and --data-dir.

With --join and --secret-file, the cluster has automatic membership: any number of instances
choose their voters, and serve peers and clients on one port. At the first start, they wait
until you bootstrap the cluster with raftlock init. In Kubernetes, pass --arbiter instead of
--join: the cluster then bootstraps by itself, and also recovers from a lost quorum.

For fixed members, pass the same --initial-cluster to every member instead of --join.
The cluster bootstraps once all of them are up.

Without a secret, instances on different machines need --peer-cert, --peer-key and
--peer-ca. To serve remote clients, also pass --client-cert, --client-key, --client-ca
and --policy. On a trusted network, fixed members can use --insecure instead.

When the instance is ready, it prints one line to standard output:

  ready name=n1 client=127.0.0.1:7001 peer=127.0.0.1:7101

It logs to standard error. On SIGTERM or SIGINT, it transfers the leadership and exits
with 0. Waiters move to another member and keep their queue positions. SIGHUP is ignored.
If the instance fails, it exits with 1.

Every flag has an environment variable, such as RAFTLOCK_DATA_DIR for --data-dir.`,
		Example: `  raftlock serve --data-dir /var/lib/raftlock --join raftlock-peers:7101 --secret-file lock.secret
  raftlock serve --arbiter kubernetes:raftlock --secret-file lock.secret
  raftlock serve --data-dir /var/lib/raftlock --standalone
  raftlock serve --name n1 --data-dir d1 --listen-client 127.0.0.1:7001 \
    --listen-peer 127.0.0.1:7101 --initial-cluster n1=127.0.0.1:7101,n2=127.0.0.1:7102,n3=127.0.0.1:7103`,
		Args: cobra.NoArgs,
		RunE: output.Queued(s.Run),
	}
	s.Register(cmd)
	return cmd
}
