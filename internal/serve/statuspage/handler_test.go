package statuspage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/overview"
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
