package grpcclient

import (
	"errors"
	"time"

	"google.golang.org/grpc/metadata"
)

// An HTTP proxy ends a request that is silent for too long, nginx after 60 s. A retry would do, but
// nginx also takes the member out of service for 10 s, and soon has none left, not even for renewals.
// So behind a proxy no request gets that old. A wait is sent again, and keeps its place. A stream takes
// calls for one proxyLimit, and so ends within two. Direct connections are spared the log entries.
const proxyLimit = 25 * time.Second

// errResend ends an attempt that has reached proxyLimit.
var errResend = errors.New("resending the waiting request to avoid a proxy's idle timeout")

// isFromProxy reports whether an answer has passed an HTTP proxy. A member sends neither header.
func isFromProxy(answer ...metadata.MD) bool {
	return told("server", answer...) != "" || told("via", answer...) != ""
}

// resendOld ends the waits that have reached proxyLimit.
func (e *endpoint) resendOld(p *pinger, now time.Time) {
	if !e.proxied.Load() {
		return
	}
	e.pingMu.Lock()
	defer e.pingMu.Unlock()
	for wait := p.waits.Front(); wait != nil; wait = wait.Next() {
		attempt := wait.Value.(*waitingAttempt)
		if now.Sub(attempt.since) < proxyLimit {
			return
		}
		if attempt.resend != nil {
			attempt.resend(errResend)
		}
	}
}
