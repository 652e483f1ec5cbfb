package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/schedule"
)

// startUI runs the command until the test ends, and returns the address that it prints.
func startUI(t *testing.T, args ...string) string {
	t.Helper()
	var said strings.Builder
	printed, out := io.Pipe()
	ended := make(chan int, 1)
	go func() {
		defer out.Close()
		ended <- run(t.Context(), append([]string{"ui", "--timeout=2m"}, args...), out, &said)
	}()
	t.Cleanup(func() {
		if code := <-ended; code != 0 {
			t.Errorf("exit code %d: %s", code, &said)
		}
	})
	line, err := bufio.NewReader(printed).ReadString('\n')
	noError(t, err)
	return strings.TrimSpace(line)
}

func TestUIIsReadOnlyAndNeedsItsKey(t *testing.T) {
	t.Parallel()
	file, text := newSecretFile(t)
	wrong, _ := newSecretFile(t)
	m, err := embed.Start(t.Context(), embed.Config{Name: "n1", DataDir: t.TempDir(), Standalone: true, Secret: text, ListenClient: "127.0.0.1:0"})
	noError(t, err)
	t.Cleanup(func() { _ = m.Close() })
	at := "--endpoints=" + m.ClientAddr()
	address, second := startUI(t, at, "--secret-file", file), startUI(t, at, "--secret-file", file)
	if !strings.HasPrefix(address, "http://127.0.0.1:") {
		t.Fatalf("the address is %s", address)
	}
	for _, c := range []struct{ method, url, says string }{
		{"GET", address + "?format=json", `"member":"n1"`},
		{"POST", address, "read-only"},
		{"GET", strings.Replace(address, path.Base(address), path.Base(second), 1), "the full URL"},
	} {
		eventually(t, c.says, func() bool {
			request, err := http.NewRequest(c.method, c.url, nil)
			noError(t, err)
			answer, err := http.DefaultClient.Do(request)
			noError(t, err)
			defer answer.Body.Close()
			body, err := io.ReadAll(answer.Body)
			return err == nil && strings.Contains(string(body), c.says)
		})
	}
	wantRun(t, 69, "same secret", "ui", at, "--secret-file", wrong)
	wantRun(t, 64, "--port", "ui", "--port=70000")
}

// openInstances opens web-1, web-2 and so on, with Join. It does not wait for their cluster.
func openInstances(t *testing.T, count int, secret string) (all []*embed.Member) {
	var addrs []string
	for range count {
		addrs = append(addrs, testport.Reserve(t))
	}
	for i, addr := range addrs {
		m, err := embed.Open(embed.Config{
			Name: fmt.Sprint("web-", i+1), Join: addrs, ListenPeer: addr, Secret: secret, DataDir: t.TempDir(), AutoInit: true, InitPause: time.Millisecond, LeaveTimeout: 1,
		})
		noError(t, err)
		t.Cleanup(func() { _ = m.Close() })
		all = append(all, m)
	}
	return all
}

func TestLongPageOfFiveInstancesWithASecret(t *testing.T) {
	testsize.LongOnly(t)
	chromium := needProgram(t, "chromium", "chromium-browser", "google-chrome")
	file, text := newSecretFile(t)
	all := openInstances(t, 5, text)
	var jobs sync.WaitGroup
	t.Cleanup(jobs.Wait)
	for i, m := range all {
		eventually(t, "a ready instance", func() bool { return chans.IsClosed(m.Ready()) })
		jobs.Go(func() { // it ends with the test
			_ = schedule.Run(t.Context(), m.Client(), fmt.Sprint("report-", i+1), "0 2 * * *", func(context.Context, time.Time, int64) error { return nil })
		})
	}
	_, err := all[0].Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "invoices", ClientID: "web-1", TTL: time.Hour})
	noError(t, err)
	worker := func(*http.Request) string { return "worker" }
	request := httptest.NewRequest("POST", "/v1/acquire", strings.NewReader(`{"lock": "thumbnails", "ttl": "1h", "wait": "1m"}`))
	request.Header.Set("Content-Type", "application/json")
	embed.BehindLogin(all[4].APIHandler(), worker).ServeHTTP(httptest.NewRecorder(), request)

	b := newBrowser(t, chromium)
	b.emulate(1200, 1250, "light")
	look := func(name, address string) {
		b.call("Page.navigate", object{"url": address}, nil)
		eventually(t, "the whole cluster at "+name, func() bool {
			return b.eval(`[location.href, ...["#members", "#locks", "#jobs"].map((id) => document.querySelector(id)?.children.length)]`) == address+",5,2,5" &&
				b.text("#held") == "2" && strings.Count(b.text("#members"), "Serving")+strings.Count(b.text("#members"), "Needs attention") == 5
		})
		b.await("#summary", "Locks work")
		b.await("#locks", "worker at 192.0.2.1")
		if *screenshots != "" {
			b.screenshot(filepath.Join(*screenshots, name+".png"))
		}
	}
	for _, m := range all {
		server := httptest.NewServer(embed.BehindLogin(m.StatusHandler(), worker))
		t.Cleanup(func() { _ = server.Config.Close() }) // Close would wait for the stream
		look(m.Name(), server.URL+"/")
		b.await("#source", m.Name())
		if !m.IsMember() {
			look("ui", startUI(t, "--endpoints", m.ClientAddr(), "--secret-file", file))
		}
	}
}

// TestLongScreenshotsOfAService makes the picture of README.md.
func TestLongScreenshotsOfAService(t *testing.T) {
	if *screenshots == "" {
		t.Skip("runs with -page.screenshots=DIRECTORY")
	}
	b := newBrowser(t, needProgram(t, "chromium", "chromium-browser"))
	_, secret := newSecretFile(t)
	all := openInstances(t, 4, secret)
	for _, m := range all {
		eventually(t, "a ready instance", func() bool { return chans.IsClosed(m.Ready()) })
		runService(t, m)
	}
	server := httptest.NewServer(embed.BehindLogin(all[0].StatusHandler(), func(*http.Request) string { return "admin" }))
	t.Cleanup(func() { _ = server.Config.Close() }) // Close would wait for the stream

	b.emulate(1200, 100, "light")
	b.call("Page.navigate", object{"url": server.URL}, nil)
	b.await("#members-title", "Instances")
	b.await("#groups", "web-4")
	eventually(t, "a job has a history", func() bool { return b.eval(`document.querySelectorAll("#jobs .history li").length >= 7`) == "true" })
	b.await("#summary", "Locks work")
	height, err := strconv.Atoi(b.eval("document.documentElement.scrollHeight"))
	noError(t, err)
	b.emulate(1200, height, "light")
	b.screenshot(filepath.Join(*screenshots, "page.png"))
}

// runService runs two jobs, an election and spread work on an instance, until the test ends.
func runService(t *testing.T, m *embed.Member) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	ctx, locks, self := t.Context(), m.Client(), client.WithClientID(m.Name())
	for name, when := range map[string]string{"send-mails": "@every 2s", "nightly-report": "0 2 * * *"} {
		running.Go(func() {
			_ = schedule.Run(ctx, locks, name, when, func(context.Context, time.Time, int64) error { return nil }, schedule.WithLock(self))
		})
	}
	running.Go(func() {
		bill := func(ctx context.Context, _ int64) error { clock.Clock{}.Sleep(ctx, 400*time.Millisecond); return nil }
		for (clock.Clock{}).Sleep(ctx, 500*time.Millisecond) {
			_ = client.Do(ctx, locks, "invoices", bill)
		}
	})
	work := func(ctx context.Context, _ int64) error { <-ctx.Done(); return nil }
	running.Go(func() { _ = client.Lead(ctx, locks, "outbox", work, self) })
	running.Go(func() {
		_ = group.Spread(ctx, locks, "shop", strings.Split("abcdefghijkl", ""),
			func(ctx context.Context, _ string, token int64) error { return work(ctx, token) }, group.WithID(m.Name()))
	})
}
