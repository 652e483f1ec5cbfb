// Package http has clients of the HTTP API for Python, Node.js and curl. [docs/guides/http.md] explains them.
//
// The clients are raftlock.py and raftlock.mjs, and the programs counter.py and counter.mjs use them. Both
// clients move on from a member that hangs after about a second. In Python, begin with
// `from raftlock import Client`, and `locks = Client(["http://127.0.0.1:7301"])`. locks.lock
// waits up to 60 s, and then raises LockError.
//
// Both clients reuse a connection within 5 s of its last request, so a busy process makes few TLS handshakes. Python
// keeps up to 32, for all its threads and clients. It closes old ones at its next request, and all after any failure
// and in a forked child. If a firewall drops one in silence, a renewal loses a fifth of the TTL, and an acquire loses
// 5 s. No lock is lost.
//
// Each waiter has a connection, and in Python a thread. It repeats its request every 5 s, in case that
// connection is dead, and keeps its place. If a process has more than ten waiters, only about ten of them
// do so each time. The waiters of a Client share their checks of a member, whose time limits grow with
// their number: a thousand leave a member that hangs after about 15 s. A wait without a limit queues
// again every 24 h, or after the cluster's MaxWait.
//
// With asyncio, write `async with locks.lock(...) as held`, which waits in a thread of its own. A lost lock
// does not cancel your task, so call held.check() between steps. If a task is cancelled while it waits, its
// wait is cancelled too.
//
// A cancelled request stays in the queue for up to 2 s. A grant that crosses the cancellation is released.
// Python's cancel ends only the wait.
//
// Node's clock, and Python's outside Linux, may stop while the machine is suspended. Only the token protects
// you then.
//
// With a secret, pass the files of `raftlock cert billing`:
//
//   - Python: use `Client(urls, TLSFiles(ca="billing.ca.pem", cert="billing.pem", key="billing.key"))`.
//   - Node.js: use
//     `new Client(urls, new TLSFiles({ ca: "billing.ca.pem", cert: "billing.pem", key: "billing.key" }))`.
//
// TLSFiles comes from the same module as Client, and picks up renewed files. You can pass an ssl.SSLContext or
// Node's TLS options instead, but must then restart the program after a renewal.
//
// [docs/guides/http.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/http.md
package http
