// Package pace keeps a service responsive while it has more work than CPU time.
//
// Goroutines have no priorities. If hundreds of requests are ready to run, each heartbeat, lock
// renewal and readiness probe waits behind all of them, several times over. This package lets new
// work wait outside Go's run queue instead, and starts it as processors become free:
//
//	err := pace.Wait(ctx)              // just before a request or a worker computes
//	server.Handler = pace.Handler(mux) // instead, if HTTP requests compute right away
//
// There is nothing to configure. All callers in a process share one first-in, first-out queue,
// which has no size limit. Only the start of work is delayed, so any number of requests can wait
// for I/O or stream a response.
//
// # When it acts
//
// Nothing waits until the run queue is more than 100 ms long. Pacing then lasts until the backlog
// is gone. In a [testing/synctest] bubble, nothing ever waits.
//
// # Limits
//
// Only computation that directly follows a wait is paced. If a request first waits for I/O or a lock,
// and then does most of its computation, call Wait in between, and do not use Handler for it. Requests
// that wait twice move in clumps, which leaves processors idle.
//
// Goroutines that compute without calling Wait keep the run queue long, whatever this package does.
// It notices that within a second or two, and then lets all work pass for up to a minute, so that
// they cannot starve it. Pieces of work that compute for 100 ms or more can have the same effect.
// Call Wait in such loops too, every few milliseconds. Avoid it under a mutex or a lock that many
// requests share, because each of them would then wait for the whole backlog. Call it before you
// take that lock instead.
//
// # Without pacing
//
// Members and Go clients [extend their timeouts] by up to 10 s to allow for their scheduling delay, so a spike
// rarely changes the leader. If only the leader is busy, it hands over to an idle voter within seconds. TTLs
// and your own deadlines are never extended, so choose [a TTL that allows for the delay]. At a delay of about
// 0.6 s, expect the following:
//
//   - Locks with the default TTL survive, but those with 10 s, such as a group's, can be lost. The holder
//     reports `the holder's host was busy`.
//   - [A failover is slower]. If all instances are busy and the leader hangs, even locks with the default TTL
//     are lost.
//   - A new instance needs about 10 s to get ready, and may report until then that it finds no cluster or
//     leader. `raftlock status --cluster` waits only 1 s for each member, so it can show busy ones as silent.
//
// At a delay of several seconds, the cluster stops serving. If you cannot pace such a service, use
// [separate servers].
//
// [extend their timeouts]: https://github.com/raftlock/raftlock/blob/main/docs/design.md#a-busy-process
// [a TTL that allows for the delay]: https://github.com/raftlock/raftlock/blob/main/docs/guides/scale.md#the-shortest-ttl-that-works
// [A failover is slower]: https://github.com/raftlock/raftlock/blob/main/docs/reference/benchmarks.md#a-fault-during-a-spike
// [separate servers]: https://github.com/raftlock/raftlock/blob/main/docs/guides/other-setups.md#separate-servers
package pace

import (
	"context"
	"net/http"
	"runtime"
	"time"
)

// process is shared by all callers, as the run queue is.
var process = &pacer{yield: runtime.Gosched, isEmpty: isRunQueueEmpty}

// Wait delays new work while the Go scheduler has a backlog, and otherwise returns immediately.
// It returns ctx.Err() if ctx ends first or has already ended, and otherwise nil.
func Wait(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return wait(ctx)
}

// Handler returns a handler that waits like [Wait] before it calls next. If a request's context
// ends while it waits, the handler responds with status 503 and does not call next.
// Handler panics if next is nil.
//
// Serve readiness and liveness probes outside of this handler, so that they skip the backlog.
func Handler(next http.Handler) http.Handler {
	if next == nil {
		panic("pace: nil handler")
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if wait(r.Context()) != nil {
			http.Error(w, "the request ended while it was waiting for CPU time", http.StatusServiceUnavailable)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func wait(ctx context.Context) error {
	// Virtual time has no monotonic reading. Computing takes no time there, and a bubble must
	// not share channels with the rest of the process.
	if now := time.Now(); now != now.Round(0) {
		return process.wait(ctx, now)
	}
	return nil
}
