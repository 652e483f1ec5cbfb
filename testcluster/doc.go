// Package testcluster runs a whole lock cluster in a unit test. Its members use the real raft and
// lock table, with in-memory disks and an in-memory network. It opens no port, writes no file, and
// leaves no goroutine behind.
//
//	func TestMyService(t *testing.T) {
//		c := testcluster.New(t, 3)
//		svc := NewService(c.Client()) // a client.RaftLockClient
//		…
//		c.CrashLeader() // what does the service do now?
//	}
//
// Inside a testing/synctest bubble everything works unchanged and time is
// virtual: an idle hour costs milliseconds. Give New the bubble's own t.
//
// [Explore] chooses the faults for you, and injects them at the calls of your database or fake store, to find
// locking bugs in your service. [docs/guides/explore.md] shows a bug, its timeline and the fix.
// [docs/reference/explore.md] has the rules and limits.
//
// # Faults
//
// Each fault is one method call on the cluster:
//
//   - Lost locks: Expire ends a lock at once, also in real time.
//   - Crashes: Crash, CrashLeader and Restart. LoseUnsynced drops unsynced writes, like a power failure.
//   - Frozen processes: Pause and Resume.
//   - Clock drift: SkewRate.
//   - Leader changes: TransferLeadership.
//   - Network partitions: Isolate, Partition, and Cut for one direction.
//   - Unreliable links: Delay, Drop, Duplicate and Reorder. Mend repairs one link, and Heal all links.
//   - Disks: DelayDisk, HangDisk, FailDisk, LoseDisk and MendDisk.
//
// Random faults depend on a seed, which a failing test prints. Pass it to WithSeed to repeat them.
//
// Each client simulates a separate machine. You can disconnect it (Cut, Mend), drop its responses
// (DropAnswers), make its clock drift (SkewRate), and freeze it like a process or a virtual machine
// (Pause, Resume, Wake). Your service then sees what it would see in production:
// client.ErrUnavailable, client.ErrOutcomeUnknown, and lost locks.
//
// If you wrap a client and call its Pause or SkewRate, the wrapper must embed the *Client, not an
// interface. Otherwise holds do not use the machine's clock, so they can fail or outlast their
// grants. A member's SkewRate has the same effect on a wrapper around its Node's client.
//
// A cluster with WithGRPC also serves remote clients, over in-memory connections. ClientConfig
// returns the configuration for client.Dial, and Dial creates a remote client on its own machine.
//
// # Membership changes and rollouts
//
// Add starts another member. To remove or replace one, use the methods of a Node.
//
// For a service with embed.Config.Join, Deploy starts instances that you can replace, partition and
// freeze, and whose disks can be slow or hang. Serve runs your service in each instance, and stops
// it before the member. Deploy does not skip idle time, so use it for minutes of virtual time, not days.
//
// # Checks at the end of a test
//
// New registers a cleanup that ends all faults. It then fails the test if:
//
//   - the lock tables of the running members differ;
//   - a member has stopped by itself, unless the test broke its disk or removed it;
//   - a lock is still held, if you called RequireReleased;
//   - the calls of the cluster's clients violate a rule of package history.
//
// Only the rules about tokens apply if the test has skewed a clock, or has asked for a Node or
// ClientConfig, whose clients are not recorded. Do not use the same ClientID and lock through both
// a recorded and an unrecorded client, because correct tokens can then fail the check.
// A failing test prints the members' logs.
//
// # Virtual time
//
// In a synctest bubble, time advances only while every goroutine is blocked on something inside the
// bubble. So the code under test must follow these rules:
//
//   - Do not wait for a real socket, pipe or process. The cluster's own connections are in memory.
//   - Create clients inside the bubble, not in package variables.
//   - Do not hold a mutex while you wait for time to pass.
//   - End all goroutines before the test function returns: release holds, and cancel contexts.
//
// Idle members skip their heartbeats in a bubble, which does not change when locks expire or leaders
// change. They skip nothing while a member has no leader, or during Pause, SkewRate, Delay, Drop,
// Duplicate or Reorder. A virtual minute then costs about 0.1 s.
//
// This test holds a lock for an hour, and takes less than a second:
//
//	synctest.Test(t, func(t *testing.T) { // this t, not the outer one
//		c := testcluster.New(t, 3)
//		held, err := client.Hold(t.Context(), c.Client(), "a", client.WithTTL(time.Minute))
//		…
//		defer held.Release(context.Background())
//		time.Sleep(time.Hour) // renewed all the time
//	})
//
// Call t.Run and t.Parallel outside the bubble. A test that hangs there usually waits for
// a socket: look for "[IO wait, synctest bubble" in the stacks that go test prints. Use net.Pipe or
// httptest.ResponseRecorder instead. A goroutine that waits for a mutex also stops virtual time.
//
// The examples are tests of a crash, a network partition and a rollout, which you can copy.
// [docs/guides/testing.md] has plain unit tests of a service.
//
// # Mutexes in virtual time
//
//   - Do not hold a sync.Mutex or sync.RWMutex during a step, a lock call or a sleep. In a fake store, call
//     Step first. In your service, replace the mutex with a `chan struct{}` of capacity 1: send to lock, and
//     receive to unlock. A [mutex.Set] and a fence.Guard work unchanged.
//   - sync.Once, sync.OnceValue and a sql.Stmt in use hold a mutex too. Finish the first call before you share
//     a Once, and close a statement only after its users have returned.
//
// Explore fails a test that leaves a goroutine behind. It tolerates the one that GORM starts for
// PrepareStmt, because nobody can stop it. It also tolerates those of a process that is killed, fails, or is
// replaced during its start, because they would end with a real process. They stay in the test binary, where a
// checker such as goleak still sees them.
//
// [docs/guides/testing.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/testing.md
// [docs/guides/explore.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/explore.md
// [mutex.Set]: https://github.com/raftlock/raftlock/blob/main/docs/guides/recipes.md#hot-locks
// [docs/reference/explore.md]: https://github.com/raftlock/raftlock/blob/main/docs/reference/explore.md
package testcluster
