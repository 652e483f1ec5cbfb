package instance

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/metrics"
)

// shared runs a test in an environment without Join. A laptop uses its database, and advertises an address that does not lead to it.
func shared(t *testing.T, advertised string, hosts []string, test func(e *environment, real []*Instance, laptop *Instance)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.freeze("silent")
		e := s.environment()
		e.withoutJoin = true
		real := e.start(hosts...)
		s.areApart(real)
		laptop := s.start("laptop", func(c *Config) {
			c.Arbiter, c.Ephemeral, c.Resolve, c.Address = e.database, true, nil, advertised
		})
		s.token(laptop, 10*time.Second)
		time.Sleep(15 * time.Second)
		test(e, real, laptop)
	})
}

func TestUndialableInstanceGetsNoSeatAndHoldsUpNoRollout(t *testing.T) {
	for _, advertised := range []string{"silent:1", "nobody:1"} {
		shared(t, advertised, []string{"a"}, func(e *environment, real []*Instance, laptop *Instance) {
			_, err := laptop.Backend().Health(e.tb.Context(), &client.HealthRequest{})
			if changes := real[0].Metrics(e.tb.Context()).Instance.Changes; len(changes) > 0 || !strings.Contains(fmt.Sprint(err), "AdvertisePeer") {
				t.Errorf("at %s: the leader has made the changes %v, and the laptop says %v", advertised, changes, err)
			}
			next := e.start("b")[0]
			if time.Sleep(5 * time.Second); !chans.IsClosed(next.Ready()) {
				t.Errorf("at %s: the replacement is not ready", advertised)
			}
			if added := real[0].Metrics(e.tb.Context()).Instance.Changes[metrics.Change{Action: "add", Reason: "too_few_voters"}]; added != 1 {
				t.Errorf("at %s: %d instances were added", advertised, added)
			}
		})
	}
}

func TestUndialableInstanceLetsARedeploymentGoFirst(t *testing.T) {
	for _, hosts := range [][]string{{"a"}, {"a", "b", "c"}} {
		shared(t, "silent:1", hosts, func(e *environment, real []*Instance, laptop *Instance) {
			begun, stopped := time.Now(), make(chan struct{})
			for _, in := range real {
				go func() {
					in.Leave()
					_ = in.Close() // the next start shows whether that has worked
					stopped <- struct{}{}
				}()
			}
			for range real {
				<-stopped
			}
			if took := time.Since(begun); took > 8*time.Second {
				t.Errorf("%d instances took %v to stop", len(hosts), took)
			}
			time.Sleep(20 * time.Second)
			next := e.start("d")[0]
			e.token(next, 5*time.Second)
			if e.token(laptop, 10*time.Second); laptop.Node() != nil {
				t.Error("the laptop is a member")
			}
		})
	}
}
