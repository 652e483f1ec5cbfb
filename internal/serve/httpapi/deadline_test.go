package httpapi

import (
	"context"
	"testing"
	"time"
)

func TestWithoutAMajorityTheAnswerComesSoonAfterTheWait(t *testing.T) {
	for survivor := range 3 {
		inCluster(t, func(a *api) {
			held := leaseOf(a.want(200, 0, "acquire", try))
			a.cluster.Crash((survivor + 1) % 3)
			a.cluster.Crash((survivor + 2) % 3)
			for _, c := range []struct {
				path, body string
				wait       time.Duration
			}{{"acquire", try, 0}, {"acquire", `{"lock": "a", "wait": "10ms"}`, 10 * time.Millisecond}, {"acquire", wait, time.Minute}, {"renew", held, 0}, {"release", held, 0}, {"locks", "", 0}} {
				sent := time.Now()
				if a.want(503, survivor, c.path, c.body); time.Since(sent) >= c.wait+5*time.Second {
					a.Errorf("%s %s took %v", c.path, c.body, time.Since(sent))
				}
			}
		})
	}
}

func TestRetryWithAShorterWaitKeepsItsPlace(t *testing.T) {
	inCluster(t, func(a *api) {
		a.want(200, 0, "acquire", `{"lock": "a", "ttl": "20s"}`)
		ctx, cancel := context.WithCancel(a.Context())
		defer time.AfterFunc(time.Second, cancel).Stop()
		a.start(ctx, 1, "acquire", wait, "Idempotency-Key", key)(503)
		later := a.start(a.Context(), 0, "acquire", `{"lock": "a", "wait": "25s"}`)
		time.Sleep(500 * time.Millisecond)
		grant := a.want(200, 2, "acquire", `{"lock": "a", "wait": "2s"}`, "Idempotency-Key", key)
		a.equal("without a wait", a.want(200, 0, "acquire", try, "Idempotency-Key", key)["lease"], grant["lease"])
		later(409)
	})
}
