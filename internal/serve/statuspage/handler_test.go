package statuspage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// withLock runs a test with the page of a member at which web-1 holds "invoices".
func withLock(t *testing.T, cfg Config, test func(t *testing.T, page http.Handler, token int64)) {
	synctest.Test(t, func(t *testing.T) {
		node := testcluster.New(t, 1).Node(0)
		res, err := node.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "invoices", ClientID: "web-1"})
		if err != nil {
			t.Fatal(err)
		}
		cfg.ClientOf = func(_ http.ResponseWriter, r *http.Request) (overview.Source, error) {
			if r.Header.Get("Stranger") != "" {
				return nil, errors.New("who are you")
			}
			return node.Client(), nil
		}
		test(t, New(cfg), res.Lock.Version)
	})
}

func ask(ctx context.Context, page http.Handler, method, query, form string, headers ...string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequestWithContext(ctx, method, "/any/path"+query, strings.NewReader(form)), httptest.NewRecorder()
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	page.ServeHTTP(w, r)
	return w
}

func locksOf(t *testing.T, page http.Handler) []overview.Lock {
	t.Helper()
	var view overview.View
	if err := json.Unmarshal(ask(t.Context(), page, "GET", "?format=json", "").Body.Bytes(), &view); err != nil {
		t.Fatal(err)
	}
	return view.Locks
}

func TestRelease(t *testing.T) {
	for name, tc := range map[string]struct {
		allow   bool
		older   int64
		headers []string
		want    int
	}{
		"allowed":           {allow: true, want: http.StatusOK},
		"read-only":         {want: http.StatusMethodNotAllowed},
		"of an older grant": {allow: true, older: 1, want: http.StatusConflict},
		"from another site": {allow: true, headers: []string{"Sec-Fetch-Site", "cross-site"}, want: http.StatusForbidden},
		"by a stranger":     {allow: true, headers: []string{"Stranger", "yes"}, want: http.StatusForbidden},
	} {
		t.Run(name, func(t *testing.T) {
			withLock(t, Config{AllowRelease: tc.allow}, func(t *testing.T, page http.Handler, token int64) {
				answer := ask(t.Context(), page, "POST", "", fmt.Sprint("lock=invoices&holder=web-1&token=", token-tc.older), tc.headers...)
				if released := len(locksOf(t, page)) == 0; answer.Code != tc.want || released != (tc.want == http.StatusOK) {
					t.Errorf("status %d, want %d; released: %v; %s", answer.Code, tc.want, released, answer.Body)
				}
			})
		})
	}
}

func TestReleaseOfAShareSaysHowManyRemain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := testcluster.New(t, 1).Node(0).Client()
		page := New(Config{AllowRelease: true, ClientOf: func(http.ResponseWriter, *http.Request) (overview.Source, error) { return locks, nil }})
		for _, reader := range []string{"a", "b", "c"} {
			if _, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: "catalog", ClientID: reader, RequestID: reader, Weight: 1, Limit: client.Unlimited}); err != nil {
				t.Fatal(err)
			}
		}
		for _, want := range []string{
			`Ended one share of "catalog", which a held. 2 shares remain.`, `Ended one share of "catalog", which b held. 1 share remains.`, `Released "catalog", which c held.`,
		} {
			oldest := locksOf(t, page)[0]
			if answer := ask(t.Context(), page, "POST", "", fmt.Sprint("lock=catalog&holder=", oldest.Holder, "&token=", oldest.Token)); answer.Body.String() != want+"\n" {
				t.Errorf("want %s, got %s", want, answer.Body)
			}
		}
	})
}

func TestStrangerSeesNothing(t *testing.T) {
	withLock(t, Config{}, func(t *testing.T, page http.Handler, _ int64) {
		for _, query := range []string{"", "?format=json", "?format=events"} {
			if answer := ask(t.Context(), page, "GET", query, "", "Stranger", "yes"); answer.Code != http.StatusForbidden || answer.Body.String() != "who are you\n" {
				t.Errorf("%q: status %d: %s", query, answer.Code, answer.Body)
			}
		}
	})
}

func TestViewersAreBoundedAndEndWithTheMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 1)
		node := cluster.Node(0)
		page := New(Config{Done: node.Done(), ClientOf: func(http.ResponseWriter, *http.Request) (overview.Source, error) { return node.Client(), nil }})
		var viewers sync.WaitGroup
		for range maxViewers {
			viewers.Go(func() {
				if got := ask(t.Context(), page, "GET", "?format=events", "").Body.String(); !strings.HasPrefix(got, `data: {"state":"ok"`) {
					t.Errorf("the stream is %q", got)
				}
			})
		}
		time.Sleep(time.Second)
		if answer := ask(t.Context(), page, "GET", "?format=json", ""); answer.Code != http.StatusServiceUnavailable {
			t.Errorf("one viewer too many gets status %d", answer.Code)
		}
		cluster.Crash(0)
		viewers.Wait()
	})
}

// A server drops the body of an answer to HEAD. So no write would fail when the viewer is
// gone, and its place could stay taken for ever.
func TestHeadOfTheStreamEnds(t *testing.T) {
	withLock(t, Config{}, func(t *testing.T, page http.Handler, _ int64) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		answer := ask(ctx, page, "HEAD", "?format=events", "")
		if ctx.Err() != nil || answer.Code != http.StatusOK || answer.Header().Get("Content-Type") != "text/event-stream" {
			t.Errorf("status %d, headers %v, the request ends with: %v", answer.Code, answer.Header(), ctx.Err())
		}
	})
}

// net/http cancels a request when its sender closes the sending half, as nc does. The sender
// still reads the answer.
func TestJSONIsRightForACallerThatHasClosedItsHalf(t *testing.T) {
	withLock(t, Config{}, func(t *testing.T, page http.Handler, _ int64) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if got := ask(ctx, page, "GET", "?format=json", "").Body.String(); !strings.HasPrefix(got, `{"state":"ok"`) {
			t.Errorf("the answer is %s", got)
		}
	})
}

func TestReleaseWorksForACallerThatHasClosedItsHalf(t *testing.T) {
	withLock(t, Config{AllowRelease: true}, func(t *testing.T, page http.Handler, token int64) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if answer := ask(ctx, page, "POST", "", fmt.Sprint("lock=invoices&holder=web-1&token=", token)); answer.Code != http.StatusOK {
			t.Errorf("status %d: %s", answer.Code, answer.Body)
		}
	})
}

func TestFormThatIsTooLargeIsToldSo(t *testing.T) {
	withLock(t, Config{AllowRelease: true}, func(t *testing.T, page http.Handler, token int64) {
		form := fmt.Sprint("lock=invoices&holder=web-1&token=", token, "&reason=", strings.Repeat("x", maxForm))
		if answer := ask(t.Context(), page, "POST", "", form); answer.Code != http.StatusBadRequest || !strings.Contains(answer.Body.String(), "8 KiB") {
			t.Errorf("status %d: %s", answer.Code, answer.Body)
		}
	})
}

// A caller that is refused may get its rights back only with a new handshake.
func TestRefusalEndsTheConnection(t *testing.T) {
	w := httptest.NewRecorder()
	Refuse(w, client.ErrPermissionDenied)
	if w.Code != http.StatusForbidden || w.Header().Get("Connection") != "close" {
		t.Errorf("status %d, headers %v", w.Code, w.Header())
	}
}

// guardedPage is the page of a member at which check can refuse each call.
func guardedPage(t *testing.T, check func(access.Call) error) http.Handler {
	locks := testcluster.New(t, 1).Node(0).Client()
	gate := guard.NewGate(func(_ context.Context, call access.Call) (access.Rights, error) {
		return access.Rights{Identity: "ada", Look: []string{"*"}}, check(call)
	}, nil)
	return New(Config{AllowRelease: true, ClientOf: func(_ http.ResponseWriter, r *http.Request) (overview.Source, error) {
		return guard.NewRemote(r.Context(), gate, nodebackend.BackendOf(locks), guard.Call{})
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

func TestStreamEndsSoonAfterALogout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := testcluster.New(t, 1).Node(0).Client()
		begun := time.Now()
		page := New(Config{ClientOf: func(http.ResponseWriter, *http.Request) (overview.Source, error) {
			switch open := time.Since(begun); {
			case open > 25*time.Second:
				return nil, errors.New("you are not logged in")
			case open > 15*time.Second:
				return nil, client.ErrRateLimit
			}
			return locks, nil
		}})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		ask(ctx, page, "GET", "?format=events", "")
		if open := time.Since(begun); open < 25*time.Second || open > 36*time.Second {
			t.Errorf("the logout came after 25s, and the stream ended after %v", open)
		}
	})
}

// A middleware or a cookie tells of a logout only in the next request.
func TestStreamBehindALoginEndsByItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := testcluster.New(t, 1).Node(0).Client()
		page := New(Config{
			ClientOf:    func(http.ResponseWriter, *http.Request) (overview.Source, error) { return locks, nil },
			BehindLogin: func(*http.Request) bool { return true },
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		begun := time.Now()
		got := ask(ctx, page, "GET", "?format=events", "").Body.String()
		if open := time.Since(begun); open < 10*time.Second || open > 11*time.Second || !strings.HasSuffix(got, "}\n\n") || strings.Contains(got, "_error") {
			t.Errorf("the stream ended after %v, with %s", open, got[max(0, len(got)-500):])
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
			return guard.NewRemote(r.Context(), gate, nodebackend.BackendOf(locks), who)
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
		return guard.NewRemote(r.Context(), gate, nodebackend.BackendOf(locks), guard.Call{})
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
			return guard.NewRemote(r.Context(), gate, nodebackend.BackendOf(cluster.Node(0).Client()), who)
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

// pipes is a listener whose connections have no buffers.
type pipes chan net.Conn

func (p pipes) Addr() net.Addr { return &net.UnixAddr{} }
func (p pipes) Close() error   { close(p); return nil }

func (p pipes) Accept() (net.Conn, error) {
	if conn, open := <-p; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

// sendAndStall sends a request on each of n connections, and reads no answer. The server has
// no timeouts, as that of a host may have none.
func sendAndStall(t *testing.T, page http.Handler, n int, request string) {
	listener, server := make(pipes), &http.Server{Handler: page}
	go server.Serve(listener)
	t.Cleanup(func() {
		server.Close()
		time.Sleep(time.Second) // net/http pauses after a body that it has not read to its end
	})
	for range n {
		near, far := net.Pipe()
		listener <- far
		if _, err := io.WriteString(near, request); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
	}
}

// The refusal repeats the long name, so it does not fit into the server's buffer.
func TestUnreadAnswersDoNotBlockReleases(t *testing.T) {
	withLock(t, Config{AllowRelease: true}, func(t *testing.T, page http.Handler, token int64) {
		form := "holder=web-1&token=1&lock=" + strings.Repeat("x", maxForm-100)
		sendAndStall(t, page, maxViewers, fmt.Sprintf(
			"POST / HTTP/1.1\r\nHost: n1\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: %d\r\n\r\n%s", len(form), form))
		if answer := ask(t.Context(), page, "POST", "", fmt.Sprint("lock=invoices&holder=web-1&token=", token)); answer.Code != http.StatusOK {
			t.Errorf("status %d: %s", answer.Code, answer.Body)
		}
	})
}

// stuckWriter is an answer over HTTP/2 on a connection that nobody reads. No deadline ends its Write.
type stuckWriter struct {
	*httptest.ResponseRecorder
	until <-chan struct{}
}

func (w stuckWriter) Write(b []byte) (int, error) {
	if w.Code == http.StatusOK { // a refusal is small
		<-w.until
	}
	return len(b), nil
}

func TestStuckViewersGiveTheirPlacesBack(t *testing.T) {
	withLock(t, Config{}, func(t *testing.T, page http.Handler, _ int64) {
		stuck, resume := context.WithCancel(t.Context())
		defer resume()
		var viewers sync.WaitGroup
		for round, want := range []int{http.StatusOK, http.StatusOK, http.StatusOK, http.StatusServiceUnavailable} { // their memory has a bound
			for range maxViewers {
				r := httptest.NewRequestWithContext(t.Context(), "GET", "/?format=events", nil)
				viewers.Go(func() { page.ServeHTTP(stuckWriter{httptest.NewRecorder(), stuck.Done()}, r) })
			}
			time.Sleep(2 * writeLimit)
			if answer := ask(t.Context(), page, "GET", "?format=json", ""); answer.Code != want {
				t.Fatalf("round %d: status %d: %s", round, answer.Code, answer.Body)
			}
		}
		resume()
		viewers.Wait() // they have no places, so they must not go on
	})
}

// net/http waits for the rest of a body before it sends an answer. No write deadline ends that.
func TestUnfinishedRequestsDoNotBlockViewers(t *testing.T) {
	for _, format := range []string{"json", "events"} {
		withLock(t, Config{}, func(t *testing.T, page http.Handler, _ int64) {
			sendAndStall(t, page, maxViewers, "GET /?format="+format+" HTTP/1.1\r\nHost: n1\r\nContent-Length: 1\r\n\r\n")
			time.Sleep(2 * writeLimit)
			if answer := ask(t.Context(), page, "GET", "?format=json", ""); answer.Code != http.StatusOK {
				t.Errorf("%s: status %d: %s", format, answer.Code, answer.Body)
			}
		})
	}
}

func TestTimesInARecordDoNotBlankThePage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := testcluster.New(t, 1).Node(0).Client()
		for _, next := range []string{"2026-01-01T00:00:00+24:00", "9999-12-31T23:00:00-02:00", "0000-01-01T00:00:00+01:00"} {
			record := jobrecord.Record{State: jobrecord.Done, Due: time.Now()}.Metadata()
			record["next"] = next
			if _, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: jobrecord.NewLock(next), ClientID: "web", Metadata: record}); err != nil {
				t.Fatal(err)
			}
		}
		page := New(Config{ClientOf: func(http.ResponseWriter, *http.Request) (overview.Source, error) { return locks, nil }})
		if got := ask(t.Context(), page, "GET", "?format=json", ""); !strings.Contains(got.Body.String(), `"next":"2025-12-31T00:00:00Z"`) {
			t.Errorf("status %d: %s", got.Code, got.Body)
		}
	})
}
