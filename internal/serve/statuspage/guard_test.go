package statuspage

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// guardedPage is the page of a member at which check can refuse each call.
func guardedPage(t *testing.T, check func(access.Call) error) http.Handler {
	locks := testcluster.New(t, 1).Node(0).Client()
	gate := guard.NewGate(func(_ context.Context, call access.Call) (access.Rights, error) {
		return access.Rights{Identity: "ada", Look: []string{"*"}}, check(call)
	}, nil)
	return New(Config{AllowRelease: true, ClientOf: func(_ http.ResponseWriter, r *http.Request) (overview.Source, error) {
		return guard.NewRemote(r.Context(), gate, locks, guard.Call{})
	}})
}

// The page reads in goroutines of its own. A panic there would end the host's process.
func TestPageOutlivesAPanicOfAuthorize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		page := guardedPage(t, func(call access.Call) error {
			if call.Method == pb.RaftLock_GetLocks_FullMethodName {
				panic("secret")
			}
			return nil
		})
		if got := ask(t.Context(), page, "GET", "?format=json", "").Body.String(); !strings.Contains(got, "locks_error") || strings.Contains(got, "secret") {
			t.Errorf("the view is %s", got)
		}
	})
}

// Otherwise a stolen key keeps all places of viewers after it was removed from the policy.
func TestStreamEndsWhenItsViewerIsNoLongerKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var removed atomic.Bool
		page := guardedPage(t, func(access.Call) error {
			if removed.Load() {
				return errors.New("removed")
			}
			return nil
		})
		time.AfterFunc(5*time.Second, func() { removed.Store(true) })
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		begun := time.Now()
		ask(ctx, page, "GET", "?format=events", "")
		if took := time.Since(begun); took < 5*time.Second || took > 6*time.Second {
			t.Errorf("the stream ends after %v, and the viewer was removed after 5s", took)
		}
	})
}

func TestOneIdentityLeavesPlacesForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := testcluster.New(t, 1).Node(0).Client()
		gate := guard.NewGate(func(_ context.Context, call access.Call) (access.Rights, error) {
			return access.Rights{Identity: call.From}, nil
		}, nil)
		page := New(Config{ClientOf: func(_ http.ResponseWriter, r *http.Request) (overview.Source, error) {
			var who guard.Call
			who.From = r.Header.Get("Who")
			return guard.NewRemote(r.Context(), gate, locks, who)
		}})
		statusOf := func(who string) int { return ask(t.Context(), page, "GET", "?format=json", "", "Who", who).Code }
		ctx, leave := context.WithCancel(t.Context())
		for range maxViewers {
			go ask(ctx, page, "GET", "?format=events", "", "Who", "eve")
		}
		synctest.Wait()
		if eve, ada := statusOf("eve"), statusOf("ada"); eve != http.StatusTooManyRequests || ada != http.StatusOK {
			t.Errorf("eve has many streams and gets status %d; ada has none and gets %d", eve, ada)
		}
		for _, who := range []string{"bob", "cat", "dan", "fay"} {
			for range maxViewers {
				go ask(ctx, page, "GET", "?format=events", "", "Who", who)
			}
			if synctest.Wait(); statusOf("ada") != http.StatusOK {
				t.Errorf("%s has taken the last places", who)
			}
		}
		leave()
		synctest.Wait()
		if eve := statusOf("eve"); eve != http.StatusOK {
			t.Errorf("eve has closed her streams, and gets status %d", eve)
		}
	})
}

// limitedPage is the page of a member for a caller that may make one call per second.
func limitedPage(t *testing.T) http.Handler {
	locks := testcluster.New(t, 1).Node(0).Client()
	gate := guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
		return access.Rights{Identity: "ada", Force: []string{"*"}, Limits: access.Limits{CallsPerSecond: 1}}, nil
	}, nil)
	return New(Config{AllowRelease: true, ClientOf: func(_ http.ResponseWriter, r *http.Request) (overview.Source, error) {
		return guard.NewRemote(r.Context(), gate, locks, guard.Call{})
	}})
}

func TestReleaseOverTheRateGetsTooManyRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		page := limitedPage(t)
		for _, want := range []int{http.StatusConflict, http.StatusTooManyRequests} {
			if answer := ask(t.Context(), page, "POST", "", "lock=free&holder=web-1&token=1"); answer.Code != want {
				t.Errorf("status %d, want %d: %s", answer.Code, want, answer.Body)
			}
		}
	})
}

// The cluster is well. A monitor that reads the state must not raise an alarm.
func TestJSONCountsAsOneCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		page := limitedPage(t)
		if answer := ask(t.Context(), page, "GET", "?format=json", ""); !strings.HasPrefix(answer.Body.String(), `{"state":"ok"`) {
			t.Errorf("the first request gets status %d: %s", answer.Code, answer.Body)
		}
		if answer := ask(t.Context(), page, "GET", "?format=json", ""); answer.Code != http.StatusTooManyRequests {
			t.Errorf("the second request gets status %d: %s", answer.Code, answer.Body)
		}
	})
}

// The page would take the end of its stream for a member that does not answer.
func TestStreamOutlastsARateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		page := limitedPage(t)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		answer := ask(ctx, page, "GET", "?format=events", "").Body.String()
		if ctx.Err() == nil {
			t.Errorf("the stream has ended: %s", answer)
		}
		if !strings.Contains(answer, "status_error") || strings.Contains(answer, `"down"`) {
			t.Errorf("the stream must tell of the limit, and not say down: %s", answer)
		}
	})
}

// A conflict would say that the lock has changed, and that another try may help.
func TestReleaseWithoutPermissionIsForbidden(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		page := guardedPage(t, func(access.Call) error { return nil })
		if answer := ask(t.Context(), page, "POST", "", "lock=free&holder=web-1&token=1"); answer.Code != http.StatusForbidden {
			t.Errorf("status %d: %s", answer.Code, answer.Body)
		}
	})
}

// A release goes on when its caller has gone. So no limit of connections bounds releases.
func TestReleasesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3)
		gate := guard.NewGate(func(_ context.Context, call access.Call) (access.Rights, error) {
			return access.Rights{Identity: call.From, Force: []string{"*"}}, nil
		}, nil)
		page := New(Config{AllowRelease: true, ClientOf: func(_ http.ResponseWriter, r *http.Request) (overview.Source, error) {
			var who guard.Call
			who.From = r.Header.Get("Who")
			return guard.NewRemote(r.Context(), gate, cluster.Node(0).Client(), who)
		}})
		cluster.Crash(1)
		cluster.Crash(2)
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		var releasing sync.WaitGroup
		for i, who := range []string{"eve", "ada", "cat", "dan", "fay", "gil", "bob", "bob"} {
			if i == 7 { // all places are free again
				releasing.Wait()
			}
			var running atomic.Int64
			for range 100 {
				running.Add(1)
				releasing.Go(func() {
					defer running.Add(-1)
					ask(gone, page, "POST", "", "lock=invoices&holder=web-1&token=1", "Who", who)
				})
			}
			synctest.Wait()
			if got, want := running.Load(), []int64{16, 8, 4, 2, 1, 1, 0, 16}[i]; got != want {
				t.Errorf("round %d: %d releases of %s wait for a leader, want %d", i, got, who, want)
			}
		}
		releasing.Wait()
	})
}

// net/http would log a stack for each such request, without a limit.
func TestPageRefusesACallerAtWhomAuthorizePanics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		page := guardedPage(t, func(access.Call) error { panic("secret") })
		if got := ask(t.Context(), page, "GET", "", ""); got.Code != http.StatusForbidden || strings.Contains(got.Body.String(), "secret") {
			t.Errorf("the answer is %d: %s", got.Code, got.Body)
		}
	})
}
