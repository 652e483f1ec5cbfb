// Package embed runs one instance of a lock cluster in your process, with its disk, network and TLS.
// Every instance runs the same code, with a context that ends at SIGTERM:
//
//	func run(ctx context.Context) error {
//		cfg, err := embed.ConfigFromEnv()
//		if err != nil {
//			return err
//		}
//		cfg.Logger = slog.Default()
//		member, err := embed.Start(ctx, cfg)
//		if err != nil {
//			return err
//		}
//		defer member.Close() // hands this instance's vote to another
//
//		// A plain lock: the instances take turns.
//		err = client.Do(ctx, member.Client(), "migrations", func(ctx context.Context, token int64) error {
//			fmt.Println(member.Name(), "migrates the database with token", token)
//			return nil // stop early if ctx ends: the lock may be lost
//		})
//		if err != nil {
//			return err
//		}
//
//		// A job: one instance runs it at each due time, until ctx ends.
//		when := cmp.Or(os.Getenv("SCHEDULE"), "0 2 * * *") // 2:00 UTC
//		return schedule.Run(ctx, member.Client(), "report", when,
//			func(ctx context.Context, due time.Time, token int64) error {
//				fmt.Println(member.Name(), "writes the report for", due.Format(time.RFC3339))
//				return nil
//			}, schedule.WithDrain(time.Minute)) // at a shutdown, a run gets this long to finish
//	}
//
// [client.Do] takes locks, and [github.com/raftlock/raftlock/schedule.Run] runs jobs.
// [First steps] takes a service from a laptop to Kubernetes.
//
// # Modes
//
// A [Config] has one of three modes. [ConfigFromEnv] reads it from the environment.
//
//   - Join (RAFTLOCK_JOIN) is for production. Give all instances one DNS name that lists them, a
//     Secret and a DataDir, and bootstrap with "raftlock init". The cluster then [chooses its voters].
//     Set Ephemeral if the directory is not on a persistent volume.
//   - Standalone (RAFTLOCK_STANDALONE) is a cluster of this one instance, for development.
//   - InitialCluster (RAFTLOCK_INITIAL_CLUSTER) lists [fixed members], which keep their names and disks.
//
// [Start] waits until the cluster serves, and [Open] does not. Call [Member.Close] at each
// shutdown, after your requests and jobs have ended.
//
// # Serving remote clients
//
// Remote programs connect with [client.Dial]: to the name in Join, or to ListenClient.
// [Member.RegisterService] serves them on your own gRPC server instead. For your HTTP server, there
// are [Member.ReadinessHandler], [Member.HealthHandler], [Member.StatusHandler] and [Member.APIHandler].
// With a Secret, the last two need [BehindLogin] or [Member.StatusTLS].
//
// # In your process
//
// A process may run any number of members. The package sets no signal handler,
// and writes to no standard stream. But it links etcd's write-ahead log, which registers
// Prometheus collectors and protobuf files globally. [Linking] lists them, and has the
// fix for the panic `proto: file "auth.proto" is already registered`.
//
// [First steps]: https://github.com/raftlock/raftlock/blob/main/docs/guides/first-steps.md
// [chooses its voters]: https://github.com/raftlock/raftlock/blob/main/docs/guides/join.md
// [fixed members]: https://github.com/raftlock/raftlock/blob/main/docs/guides/fixed-members.md
// [Linking]: https://github.com/raftlock/raftlock/blob/main/docs/reference/linking.md
package embed
