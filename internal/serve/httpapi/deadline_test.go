package httpapi

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/testcluster"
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

func TestAnswerDuringAPauseOfAllLocksIsInTimeAndNamesThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.NewDeployment(t, testcluster.DeploymentConfig{InitPause: time.Hour})
		first, others := d.Start(""), []*testcluster.Instance{d.Start(""), d.Start("")}
		d.Settle()
		a := &api{T: t, spec: closedSpec(t)}
		a.serve(lockservice.Config{
			Backend: backend.Proxy{Client: first.Client(), TTL: time.Minute}, // it retries for longer than a request lasts
			Cluster: first.Node().ClusterID, Leader: first.Node().Leader,
		})
		detail := a.want(503, 0, "acquire", try)["detail"].(string)
		if !strings.Contains(detail, "grants nothing for another 59m") || strings.Contains(detail, "majority") || strings.Contains(detail, "another instance") {
			t.Errorf("with a majority: %s", detail)
		}
		sent := time.Now()
		detail = a.want(503, 0, "acquire", `{"lock": "a", "wait": "1s"}`)["detail"].(string)
		if took := time.Since(sent); took > 3*time.Second || !strings.Contains(detail, "grants nothing for another 59m") {
			t.Errorf("after %v of a wait of 1s: %s", took, detail)
		}
		d.Kill(others...)
		if detail := a.want(503, 0, "acquire", try)["detail"].(string); !strings.Contains(detail, "may have no majority") {
			t.Errorf("without a majority: %s", detail)
		}
	})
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
