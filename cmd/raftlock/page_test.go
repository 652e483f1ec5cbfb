package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

var (
	pageWithin  = flag.Duration("page.within", patience, "how long the page may take to show a change; 2s on an idle machine")
	screenshots = flag.String("page.screenshots", "", "`directory` for screenshots of the page")
)

// watchedCrew is three processes of serve with --listen-http, and a client of them.
type watchedCrew struct {
	*crew
	http  map[string]string
	locks client.Client
}

func newWatchedCrew(t *testing.T, flags ...string) *watchedCrew {
	t.Helper()
	c := &watchedCrew{crew: newCrew(t, 3), http: map[string]string{}}
	cfg := client.DefaultClientConfig()
	for name, addr := range c.clients {
		c.http[name] = testport.Reserve(t)
		c.flags = append([]string{"--listen-http", c.http[name], "--tick-interval", "50ms"}, flags...)
		c.start(name)
		cfg.Endpoints = append(cfg.Endpoints, addr)
	}
	for name := range c.clients {
		c.ready(name)
	}
	var err error
	c.locks, err = client.Dial(cfg)
	noError(t, err)
	t.Cleanup(func() { noError(t, c.locks.Close()) })
	return c
}

// hold takes a lock, and puts waiters into its queue.
func (c *watchedCrew) hold(lock, holder string, ttl time.Duration, waiters ...string) *client.ReleaseRequest {
	c.t.Helper()
	res, err := c.locks.Acquire(c.t.Context(), &client.AcquireRequest{LockID: lock, ClientID: holder, TTL: ttl})
	noError(c.t, err)
	for _, waiter := range waiters {
		_, err := c.locks.EnqueueWaiter(c.t.Context(), &client.EnqueueWaiterRequest{LockID: lock, ClientID: waiter, Timeout: time.Hour})
		noError(c.t, err)
	}
	return &client.ReleaseRequest{LockID: lock, ClientID: holder, Version: res.Lock.Version}
}

func (c *watchedCrew) holdMany(count int) {
	const workers = 100
	var all sync.WaitGroup
	for worker := range workers {
		all.Go(func() {
			for i := worker; i < count; i += workers {
				req := &client.AcquireRequest{LockID: fmt.Sprintf("device-%05d", i), ClientID: "fleet", TTL: time.Hour}
				if _, err := c.locks.Acquire(c.t.Context(), req); err != nil {
					c.t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

func TestLongPageInABrowser(t *testing.T) {
	testsize.LongOnly(t)
	b := newBrowser(t, needProgram(t, "chromium", "chromium-browser"))
	c := newWatchedCrew(t, "--allow-page-release")
	shows := func(selector, want string) {
		t.Helper()
		took := b.await(selector, want)
		t.Logf("%q after %v", want, took.Round(time.Millisecond))
		if took > *pageWithin {
			t.Errorf("that is more than %v", *pageWithin)
		}
	}
	b.emulate(1200, 800, "light")
	b.call("Page.navigate", object{"url": "http://" + c.http["n2"]}, nil)
	b.await("#empty", "No lock is held")
	b.await("#members", "n3")

	t.Log("a lock appears, and its queue moves")
	first := c.hold("invoices", "web-1", time.Hour, "web-2", "<b>web-3</b>")
	shows("#locks .holder", "web-1")
	shows("#locks .queue", "<b>web-3</b>") // as text
	_, err := c.locks.Release(t.Context(), first)
	noError(t, err)
	shows("#locks .holder", "web-2")
	if queue := b.text("#locks .queue"); strings.Contains(queue, "web-2") {
		t.Errorf("the holder is still in the queue: %s", queue)
	}

	t.Log("10 000 locks, and a search by keyboard")
	c.hold("payroll", "cron-1", time.Hour)
	c.holdMany(10_000)
	shows("#shown", "100 of 10,00")
	for range 3 { // JSON, Pause, search
		b.press("Tab", 9, "")
	}
	b.call("Input.insertText", object{"text": "ayrol"}, nil)
	shows("#locks .name", "payroll")
	checkAccessibility(t, b)

	t.Log("a release by keyboard")
	b.eval(`window.prompt = () => "it hangs"`)
	b.press("Tab", 9, "")
	b.press("Enter", 13, "\r")
	shows("#outcome", `Released "payroll"`)
	shows("#empty", "No held lock matches")
	checkNoErrorAndNoOtherOrigin(t, b, "http://"+c.http["n2"]+"/")

	t.Log("a member dies, then the page's own")
	noError(t, c.runs["n1"].Process.Kill())
	shows("#findings", "n1 does not answer")
	noError(t, c.runs["n2"].Process.Kill())
	shows("#summary", "This member does not answer")
}

// checkAccessibility looks at what a screen reader is told, and at the width on a phone.
func checkAccessibility(t *testing.T, b *browser) {
	t.Helper()
	b.emulate(320, 640, "dark")
	if width := b.eval("document.documentElement.scrollWidth"); width != "320" {
		t.Errorf("on a screen of 320 pixels, the page is %s wide", width)
	}
	var tree struct {
		Nodes []struct{ Role, Name struct{ Value string } }
	}
	b.call("Accessibility.getFullAXTree", object{}, &tree)
	told := map[string]bool{}
	for _, node := range tree.Nodes {
		told[node.Role.Value+" "+node.Name.Value] = true
	}
	for _, want := range []string{
		"main ", "status ", "heading Members", "table Locks", "columnheader Holder", "searchbox Search locks by name", "button Release payroll",
	} {
		if !told[want] {
			t.Errorf("a screen reader finds no %q", want)
		}
	}
}

func checkNoErrorAndNoOtherOrigin(t *testing.T, b *browser, origin string) {
	t.Helper()
	requests := 0
	for _, text := range b.events {
		var event struct {
			Method string
			Params struct{ Request struct{ URL string } }
		}
		noError(t, json.Unmarshal([]byte(strings.TrimSuffix(text, "\x00")), &event))
		url := event.Params.Request.URL
		switch {
		case event.Method == "Runtime.exceptionThrown", event.Method == "Log.entryAdded" && strings.Contains(text, `"security"`):
			t.Errorf("the browser reports: %s", text)
		case strings.HasPrefix(url, origin):
			requests++
		case url != "" && url != "data:,":
			t.Errorf("the page asks for %s", url)
		}
	}
	if requests == 0 {
		t.Error("the test has seen no request at all")
	}
}

// TestLongScreenshots makes the pictures in docs. It takes a minute, so that a holder seems to hang.
func TestLongScreenshots(t *testing.T) {
	if *screenshots == "" {
		t.Skip("runs with -page.screenshots=DIRECTORY")
	}
	b := newBrowser(t, needProgram(t, "chromium", "chromium-browser"))
	c := newWatchedCrew(t)
	c.hold("invoices", "billing-2", 2*time.Minute, "billing-1", "billing-3", "export")
	c.hold("scheduler", "web-1", 90*time.Second)
	b.emulate(1200, 780, "light")
	b.call("Page.navigate", object{"url": "http://" + c.http["n2"]}, nil)
	b.await("#locks .held", "9s")
	c.hold("account/4711", "web-3", time.Minute, "web-2")
	c.hold("nightly-report", "cron-1", time.Hour)
	b.await("#locks .held", "12s")
	b.screenshot(filepath.Join(*screenshots, "page.png"))

	c.stop("n3")
	b.await("#findings", "billing-2")
	b.emulate(1200, 820, "dark")
	b.screenshot(filepath.Join(*screenshots, "page-trouble.png"))
	b.emulate(390, 1180, "light")
	b.screenshot(filepath.Join(*screenshots, "page-phone.png"))
}
