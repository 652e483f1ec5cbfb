// Package connlimit limits the connections that a listener accepts, so that
// clients cannot stop the process that serves them.
//
// A process may open only so many files, and a connection is a file. If clients
// use all of them, the next file that the log needs cannot be opened, and the
// member ends. So a Listener closes a new connection at once, and logs it, when
//
//   - it would take one of the last files of the process: half of them, at most 512,
//     are for the log, the other members, the host and a few health probes;
//   - MaxOpen connections are open already, since each takes memory.
//
// Before that, it closes connections that are not claimed, so that a few hosts that only
// connect cannot keep others out: see Conn.Group. Many hosts can, since each may keep 16.
// Hosts share that room evenly. So beside a flood, another host's burst gets only half of it.
//
// An accept that fails, for want of memory for example, does not end the server either:
// see Retry.
//
// Turns bounds the processor time that TLS handshakes can take.
//
// The package reads the limit of the process (ulimit -n) and never changes it.
package connlimit
