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
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/chans"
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
		{"GET", strings.Replace(address, path.Base(address), path.Base(second), 1), "the whole address"},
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

func TestLongPageOfFiveInstancesWithASecret(t *testing.T) {
	testsize.LongOnly(t)
	chromium := needProgram(t, "chromium", "chromium-browser", "google-chrome")
	file, text := newSecretFile(t)
	var addrs []string
	var all []*embed.Member
	for range 5 {
		addrs = append(addrs, testport.Reserve(t))
	}
	for i, addr := range addrs {
		m, err := embed.Open(embed.Config{
			Name: fmt.Sprint("web-", i+1), Join: addrs, ListenPeer: addr, Secret: text, DataDir: t.TempDir(), AutoInit: true, InitPause: time.Millisecond, LeaveTimeout: 1,
		})
		noError(t, err)
		t.Cleanup(func() { _ = m.Close() })
		all = append(all, m)
	}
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
