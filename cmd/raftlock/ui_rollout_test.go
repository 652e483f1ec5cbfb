package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/internal/serve/statuspage"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/schedule"
)

// memoryArbiter is the database of a shop.
type memoryArbiter struct {
	sync.Mutex
	record  []byte
	version string
	writes  int
}

func (a *memoryArbiter) Load(context.Context) ([]byte, string, error) {
	a.Lock()
	defer a.Unlock()
	return a.record, a.version, nil
}

func (a *memoryArbiter) Swap(_ context.Context, version string, record []byte) error {
	a.Lock()
	defer a.Unlock()
	if version != a.version {
		return arbiter.ErrConflict
	}
	a.writes++
	a.record, a.version = slices.Clone(record), strconv.Itoa(a.writes)
	return nil
}

// shop is a service with a busy lock, and a job that is longer than its drain.
type shop struct {
	t       *testing.T
	arbiter memoryArbiter
	secret  string
	runs    atomic.Int32 // of the job
}

type shopInstance struct {
	stop    func()
	viewers atomic.Int32
}

// fastDir is in memory if it can be, because the slow disk of a busy host is a true warning.
func fastDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "raftlock")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { noError(t, os.RemoveAll(dir)) })
	return dir
}

// start returns when the instance is ready, and serves its page at addr.
func (s *shop) start(name, addr string) *shopInstance {
	ctx, cancel := context.WithCancel(context.Background())
	in, ready, ended := new(shopInstance), make(chan struct{}), make(chan error, 1)
	cfg := embed.Config{Name: name, Arbiter: &s.arbiter, Secret: s.secret, ListenPeer: "127.0.0.1:0", DataDir: fastDir(s.t)}
	go func() {
		ended <- embed.Run(ctx, cfg, func(ctx context.Context, m *embed.Member) error {
			select {
			case <-m.Ready():
			case <-ctx.Done():
				return nil
			}
			listener, err := net.Listen("tcp", addr)
			if err != nil {
				return err
			}
			page := embed.BehindLogin(m.StatusHandler(), func(*http.Request) string { return "ada" })
			server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				in.viewers.Add(1)
				defer in.viewers.Add(-1)
				page.ServeHTTP(w, r)
			})}
			var serving sync.WaitGroup
			defer serving.Wait()
			serving.Go(func() { _ = server.Serve(listener) }) // it is closed
			close(ready)
			s.work(ctx, m.Client())
			return server.Close()
		})
	}()
	in.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			s.t.Error(err)
		}
	})
	s.t.Cleanup(in.stop)
	eventually(s.t, name+" is ready", func() bool { return chans.IsClosed(ready) })
	return in
}

func (s *shop) work(ctx context.Context, locks client.Client) {
	var orders sync.WaitGroup
	defer orders.Wait()
	for range 10 {
		orders.Go(func() {
			order := func(ctx context.Context, _ int64) error { clock.Clock{}.Sleep(ctx, 200*time.Millisecond); return nil }
			for ctx.Err() == nil {
				_ = client.Do(ctx, locks, "customers/1", order) // the stop cancels it
			}
		})
	}
	report := func(ctx context.Context, _ time.Time, _ int64) error { s.runs.Add(1); <-ctx.Done(); return ctx.Err() }
	_ = schedule.Run(ctx, locks, "report", "@every 2s", report, schedule.WithDrain(time.Second)) // likewise
}

func TestLongPageStaysGreenThroughARolloutBehindNginx(t *testing.T) {
	testsize.LongOnly(t)
	b, s := newBrowser(t, needProgram(t, "chromium", "chromium-browser")), &shop{t: t}
	_, s.secret = newSecretFile(t)
	var addrs []string
	for range 6 {
		addrs = append(addrs, testport.Reserve(t))
	}
	var old []*shopInstance
	for i, addr := range addrs[:3] {
		old = append(old, s.start(fmt.Sprint("old-", i), addr))
	}
	b.call("Page.navigate", object{"url": throughNginx(t, addrs...)}, nil)
	b.await("#jobs .running", "for ")
	b.awaitTrue(`lastView.state === "ok" && lastView.waiters >= 20 && lastView.members.length === 3`)
	b.eval(`(window.alarms = new Set(), new MutationObserver(() => {
		const banner = document.querySelector("#verdict");
		if (banner.dataset.state !== "ok") alarms.add(banner.textContent);
	}).observe(document.querySelector("#verdict"), {attributes: true}))`)

	cuts := int32(0)
	for i, addr := range addrs[3:] {
		s.start(fmt.Sprint("new-", i), addr)
		next := max(0, slices.IndexFunc(old, func(in *shopInstance) bool { return in.viewers.Load() > 0 }))
		cuts += old[next].viewers.Load()
		old[next].stop()
		old = slices.Delete(old, next, next+1)
	}
	b.awaitTrue(`lastView.member.startsWith("new-") && lastView.members.length === 3 && lastView.waiters >= 20 && lastView.jobs[0].running_on?.includes("@new-")`)
	if alarms := b.eval(`[...alarms].join("\n")`); alarms != "" || cuts == 0 || s.runs.Load() < 2 {
		t.Errorf("%d streams were cut, the job has begun %d times, and the page has said:\n%s", cuts, s.runs.Load(), alarms)
	}
}

// The views come from a server that the test controls.
func TestPageShowsEachViewForWhatItIs(t *testing.T) {
	testsize.FullOnly(t)
	if testing.Short() {
		t.Skip("waits in real time")
	}
	t.Parallel()
	b := newBrowser(t, needProgram(t, "chromium", "chromium-browser"))
	var current atomic.Pointer[overview.View] // without one, a stream hangs
	page := statuspage.New(statuspage.Config{ClientOf: func(http.ResponseWriter, *http.Request) (overview.Source, error) { return nil, nil }})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("format") == "" {
			page.ServeHTTP(w, r)
			return
		}
		view := current.Load()
		if view == nil {
			<-r.Context().Done()
			return
		}
		text, err := json.Marshal(view)
		if err != nil {
			t.Error(err)
		}
		w.Header().Set("Content-Type", "text/event-stream")
		_, _ = fmt.Fprintf(w, "data: %s\n\n", text) // the page connects again, as after each stream's only view
	}))
	t.Cleanup(func() { _ = server.Config.Close() }) // Close would wait for the stream
	serve := func(summary string, stuck ...string) {
		view := overview.View{State: overview.OK, Summary: summary, Findings: []overview.Finding{}}
		view.Members, view.ReadAt = []overview.Member{}, time.Now()
		view.Locks = []overview.Lock{{Name: "a\u202eb"}, {Name: "c", Waiters: 1, Queue: []overview.Waiter{{Client: "http-1", Caller: "alice at 10.0.0.1"}}}}
		view.History.Events = []overview.Event{{Kind: "expiry", Holder: "http-2", Caller: "bob at 10.0.0.2"}}
		for _, lock := range stuck {
			view.Findings = append(view.Findings, overview.Finding{Text: lock, Lock: lock, Command: "release " + lock})
		}
		current.Store(&view)
	}
	show := func(summary string, stuck ...string) {
		serve(summary, stuck...)
		b.await("#summary", summary)
	}

	t.Log("names are shown and escaped, and an empty queue makes no claim about callers")
	serve("first", "a", "b", "c")
	b.call("Page.navigate", object{"url": server.URL}, nil)
	b.await("#locks", `a\u202eb`)
	b.await("#locks .queue li", "alice at 10.0.0.1")
	b.await("#events", "bob at 10.0.0.2")
	b.await("#locks .no-queue", "–")

	t.Log("a focused button keeps its command, or goes with it")
	const focusedCommand = `document.activeElement.closest(".command")?.querySelector("code").textContent ?? "none"`
	b.awaitTrue(`[...document.querySelectorAll(".copy")].some((button) => (button.focus(), (` + focusedCommand + `) === "release b"))`)
	show("second", "b", "c")
	kept := b.eval(focusedCommand)
	show("third", "c", "d")
	if after := b.eval(focusedCommand); kept != "release b" || after != "none" {
		t.Errorf("the focus is on %q, and then on %q", kept, after)
	}

	t.Log("data turns grey while a reconnect hangs")
	current.Store(nil)
	b.awaitTrue(`document.querySelector("#listed.old") !== null && document.querySelector("#verdict").dataset.state !== "ok"`)
}
