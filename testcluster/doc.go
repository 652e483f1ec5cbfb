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
// locking bugs in your service. [docs/guides/testing.md] shows a bug, its timeline and the fix.
//
// # Faults
//
// Each fault is one method call on the cluster:
//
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
// [docs/guides/first-steps.md] has a complete test of a service.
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
// # What CheckLocks understands
//
// [CheckLocks] understands these statements, with literals or parameters as values, also inside or after WITH:
//
//   - After a SELECT of a column, or `*`, this needs a lock: `UPDATE t SET column = $1 WHERE id = $2`, or an
//     upsert that overwrites the column. It conflicts with another such write, or an increment of that column.
//   - After a SELECT of count, sum, min, max or `ORDER BY … DESC`, this needs a lock: a plain
//     `INSERT INTO t (columns) VALUES …` of a row that matches the SELECT. It conflicts with another such
//     insert, if at least one of them has a lock.
//
// The equalities in WHERE identify a row, so both statements must use the same columns for it. A write depends
// on the last matching read of its transaction. It also depends on one of its goroutine, if that had the same
// lock or came within a second, but not in an earlier HTTP request.
//
// These need no lock:
//
//   - Atomic increments, such as `SET n = n + 1`.
//   - Version checks: WHERE tests xmin, or a column that the statement changes. A test with <= or >= does not
//     count.
//   - Locks of the database, taken by the time of the read: `FOR UPDATE`, `FOR SHARE`, an earlier UPDATE of the
//     row or of a common parent, `LOCK TABLE`, and advisory locks.
//   - Serializable transactions. For an overwrite, `REPEATABLE READ` is enough, except in MySQL.
//   - Stages of a pipeline, if their reads demand different values of a column that they change, such as
//     `WHERE state = 'paid'`.
//   - Columns whose name contains updated or modified.
//
// CheckLocks sees that a column was read, but not whether the new value comes from it. So it also reports a
// write where the last writer may win, such as `SET last_login = $1` after `SELECT *`. The same goes for an
// INSERT that merely follows a list of the newest rows, and for an UPDATE of a row that its own transaction has
// inserted. Exempt such a column with `testcluster.WithExemptColumns("users", "last_login")`. If something else
// protects a whole table, use testcluster.WithExemptTables("audit").
//
// A mutex.Set takes its locks in the background, so a report has no source line for those locks.
//
// With `go test -v`, CheckLocks lists the writes that it could not judge, each with its source line and its
// table. They do not fail the test, so check them with an invariant:
//
//   - DELETE, MERGE, TRUNCATE, COPY, CALL and DO.
//   - `INSERT … SELECT`, an insert without a list of columns, and one that skips or replaces an existing row.
//   - An UPDATE that selects its rows by a join, a range or a list, or computes a value from a parameter or a
//     query, as in `SET name = lower($1)`.
//
// The list lacks stores behind Step, triggers, and functions that write inside a SELECT. It also lacks a write
// that follows no matching read, because CheckLocks takes it for independent. It does not see that a write
// depends on another table or column, or on a cache.
//
// # Other stores and services
//
// With [Process.DialPostgreSQL], statements are steps, as with OpenDB, and a batch is one step. fence.CheckPgx
// works, and so does RawTx on stdlib.OpenDBFromPool(pool). So do LISTEN and NOTIFY.
//
// For any other store, call testcluster.Step before each operation: in a hook of its client, as for Redis
// (tests/stores/explore_redis_linux_test.go), or in a fake (testcluster/explore_guide_test.go):
//
//	func (db *fakeStore) Write(ctx context.Context, token int64, balance int) error {
//		if err := testcluster.Step(ctx); err != nil {
//			return err
//		}
//		db.mu.Lock()
//		defer db.mu.Unlock()
//		if token < db.token {
//			return fence.ErrStale
//		}
//		db.token, db.balance = token, balance
//		db.deposits++
//		return nil
//	}
//
// Step finds its process through ctx. Outside Explore, it returns at once.
//
// If your service sets a deadline, pass context.WithoutCancel(ctx) to Step and to the store. Otherwise the
// deadline passes during a pause, and the store drops the request that would show the bug. Explore only warns
// of this.
//
// Mock a payment provider or a mail service with an http.RoundTripper that calls Step, and give your service
// `&http.Client{Transport: mock}`. Let the mock record its effects, and check them after Run:
//
//	func (p *provider) RoundTrip(r *http.Request) (*http.Response, error) {
//		if err := testcluster.Step(context.WithoutCancel(r.Context())); err != nil {
//			return nil, err
//		}
//		p.charged.Store(r.Header.Get("Idempotency-Key"), true)
//		answer := httptest.NewRecorder()
//		answer.WriteHeader(http.StatusCreated)
//		return answer.Result(), nil
//	}
//
// The service must create its requests with http.NewRequestWithContext.
//
// Step also works with the context of an HTTP handler. In its report, Explore lists work that has stopped
// first, and then the errors of OnRecovered. An invariant reports damage by returning an error. Report other
// failures to the t that Explore passes to your function.
//
// A gRPC server uses [Process.Listener], as an HTTP server does. Connect with s.Dial from the test
// (testcluster/scenario_process_test.go), or with a process's own Dial from the service:
//
//	conn, err := grpc.NewClient("passthrough:///"+p.Addr(),
//		grpc.WithContextDialer(s.Dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
//
// gRPC passes a caller's deadline on, and that limits the service's waits. So that Explore sees a deadlock, let
// the test cancel its calls instead.
//
// If a test disconnects a holder with its client's Cut, its context ends before another instance gets the lock.
// Do returns up to 5 s later, because it first tries to release the lock.
//
// In Explore, the members run separately from your processes. To replace both together, as the rollout of an
// embedded cluster does, use testcluster.DeployWithArbiter or Deploy, and give your service to Deployment.Serve
// (testcluster/deployment_service_test.go). With DeploymentConfig.WithoutJoin, the instances find each other
// through the arbiter, as under embed.Run.
//
// # What Explore cannot find
//
//   - Damage that your test does not check. A step counts as work even if the store rejects it, so also check
//     that the data has changed.
//   - What SQLite hides. It runs one writer at a time, so transactions never overlap. A missing token, a wrong
//     lock that CheckLocks does not see, or client.And without fenced.And can pass there and lose updates in
//     PostgreSQL. Test with the production database too.
//   - Code that needs the driver's connection: sql.Conn.Raw, RawTx, RawOnce and CheckPgx do not work with
//     p.OpenDB. Use [the dialer].
//   - Store errors other than a lost commit or a broken listener. Behind Step, no answer is lost or delayed, and the store may drop
//     a request whose deadline has passed.
//   - Each statement of a loop. Faults tell steps apart by their three innermost lines in your code, and not by
//     their SQL.
//   - Deadlocks outside the cluster's queues, through a channel, a row lock, one mutex.Set, or waits that time
//     out and are retried. Explore notices them only as stopped work. CheckLocks compares pairs of locks, so a
//     cycle of three must really happen.
//   - Effects without a step. A frozen or killed process keeps computing until its next step, lock call or HTTP
//     message. Call p.Running() before you check its memory.
//   - Bugs that need other faults: wrong clocks, a lost quorum, failing disks, three faults at once, or a kill
//     during a graceful stop. Script those with testcluster.New.
//   - Every interleaving. The seeds are a sample, so a pass is no proof. Run more seeds at night, and use -race
//     for data races.
//
// # How well Explore works
//
// Ten small services with one locking or fencing mistake each, and five correct but unusual ones, were written
// before any run and without sight of the rules of CheckLocks. Six of the ten share their SQL. Each ran once
// with that option and once without, on PostgreSQL 15, with WithRestarts(), the default seeds, an invariant and
// a request every five seconds.
//
// Explore found all 10 mistakes in both runs, and raised no false alarm (model-labelled). Without the option,
// the invariant found them all. With it, CheckLocks itself reported 7. It missed these three, and left them to
// the invariant:
//
//   - A lock that is released between `SELECT max` and an INSERT without a list of columns.
//   - A lock on the guest instead of the room, around `SELECT EXISTS` and an INSERT.
//   - An INSERT through the pool instead of the fenced transaction. The option does not check fencing, and the
//     invariant took 23 seeds.
//
// CheckLocks adds about 5 % to the CPU time of a passing run. That is for fenced deposits on SQLite, in five
// alternating runs of four seeds on two cores. `make explore-stores` prints the ratio of the elapsed times as
// checked/fenced.
//
// [docs/guides/testing.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/testing.md
// [docs/guides/first-steps.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/first-steps.md
// [mutex.Set]: https://github.com/raftlock/raftlock/blob/main/docs/guides/locks.md#hot-locks
// [the dialer]: https://github.com/raftlock/raftlock/blob/main/docs/guides/testing.md#pgxpool
package testcluster
