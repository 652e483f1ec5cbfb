package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/internal/testutil/testwait"
	"github.com/raftlock/raftlock/schedule"
)

// login is a host's server with the page behind its login.
type login struct {
	*httptest.Server
	streams atomic.Int32
	refusal atomic.Int32 // a status, or 0
}

func newLogin(t *testing.T, m *embed.Member) *login {
	l, page := new(login), embed.BehindLogin(m.StatusHandler(), func(*http.Request) string { return "ada" })
	l.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if status := l.refusal.Load(); status != 0 {
			w.Header().Set("Location", "/login")
			http.Error(w, "ask ada", int(status))
			return
		}
		if r.FormValue("format") == "events" {
			l.streams.Add(1)
		}
		page.ServeHTTP(w, r)
	}))
	t.Cleanup(func() { _ = l.Config.Close() }) // Close would wait for the stream
	return l
}

// throughNginx returns the address of a proxy with nginx's defaults. It tries the next host if one refuses the connection.
func throughNginx(t *testing.T, hosts ...string) string {
	var servers string
	for _, host := range hosts {
		servers += "server " + host + " max_fails=0; "
	}
	program, dir, addr := needProgram(t, "nginx", "/usr/sbin/nginx"), t.TempDir(), testport.Reserve(t)
	config := filepath.Join(dir, "nginx.conf")
	noError(t, os.WriteFile(config, fmt.Appendf(nil, `daemon off; master_process off; pid pid; events {}
		http { access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
		upstream hosts { %s} server { listen %s; location /admin/locks { proxy_pass http://hosts; } } }`, servers, addr), 0o600))
	nginx := exec.CommandContext(t.Context(), program, "-e", "stderr", "-p", dir, "-c", config)
	noError(t, nginx.Start())
	t.Cleanup(func() { _ = nginx.Wait() }) // it is killed
	page := "http://" + addr + "/admin/locks"
	eventually(t, "nginx serves", func() bool {
		answer, err := http.Get(page)
		return err == nil && answer.Body.Close() == nil && answer.StatusCode == http.StatusOK
	})
	return page
}

// inBackground runs work until the test ends.
func inBackground(t *testing.T, work func(context.Context)) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { work(t.Context()) })
}

func (b *browser) click(selector string) {
	b.eval("document.querySelector('" + selector + "').click()")
}

// pagePoll is longer than the interval of eventually, because each question costs Chromium processor time.
const pagePoll = 100 * time.Millisecond

// awaitTrue waits until a JavaScript expression holds.
func (b *browser) awaitTrue(expression string) {
	b.t.Helper()
	testwait.Until(b.t, patience, pagePoll, expression, func() bool { return b.eval(expression) == "true" })
}

// awaitInSight waits until an element begins on the screen, and not behind the navigation.
func (b *browser) awaitInSight(selector string) {
	b.t.Helper()
	b.awaitTrue(`((box) => box.top >= document.querySelector("nav").getBoundingClientRect().bottom && box.top < innerHeight)(document.querySelector('` + selector + `').getBoundingClientRect())`)
}

// copyCommand returns what the Copy button of the banner's command puts into the clipboard. It uses only the keyboard.
func (b *browser) copyCommand() string {
	b.t.Helper()
	b.call("Browser.grantPermissions", object{"permissions": []string{"clipboardReadWrite", "clipboardSanitizedWrite"}}, nil)
	b.call("Emulation.setFocusEmulationEnabled", object{"enabled": true}, nil)
	// The pause keeps the findings in their places. The button has its other labels for only 3 s, so they are recorded.
	const findCommand = `(window.command = document.querySelector(".command:not([hidden])"))`
	b.awaitTrue(findCommand + ` && (document.querySelector("#pause").click(), true)`)
	defer b.click("#pause")
	b.eval(findCommand + `.parentElement.querySelector("a").focus()`)
	b.eval(`(window.labels = [], new MutationObserver(() => labels.push(command.querySelector(".copy").textContent)).observe(command, {subtree: true, childList: true}))`)
	for _, next := range []string{"code", ".copy"} {
		b.press("Tab", 9, "")
		b.awaitTrue(`document.activeElement === command.querySelector("` + next + `")`)
	}
	b.press("Enter", 13, "\r")
	b.awaitTrue(`labels.includes("Copied")`)
	b.eval(`navigator.clipboard.readText().then((text) => { window.copied = text })`)
	b.awaitTrue(`window.copied === command.querySelector("code").innerText`)

	b.eval(`(getSelection().removeAllRanges(), Object.defineProperty(navigator, "clipboard", {value: undefined}))`) // as without HTTPS
	b.press("Enter", 13, "\r")
	b.awaitTrue(`labels.some((label) => label.startsWith("Selected")) && getSelection().toString() === copied`)
	return b.eval("copied")
}

// awaitOld waits until the page has the last known data, greyed and with its time.
func (b *browser) awaitOld() {
	b.t.Helper()
	b.await("#listed .age", "UTC")
	b.await("#scheduled .age", "Out of date")
	b.awaitTrue(`["#numbers", "#listed table", "#scheduled table"].every((part) => getComputedStyle(document.querySelector(part)).opacity < 1)`)
	if got := b.text("#held") + " " + b.text("#locks .name") + " " + b.text("#jobs .name"); got != "1 invoices report" {
		b.t.Errorf("the last known count, lock and job are %q", got)
	}
}

// It mostly sleeps.
func TestPageKeepsOldDataInAnOutageBehindALoginAndNginx(t *testing.T) {
	testsize.FullOnly(t)
	if testing.Short() {
		t.Skip("waits in real time")
	}
	t.Parallel()
	chromium, f := needProgram(t, "chromium", "chromium-browser"), newFleet(t, 3, nil)
	locks, host := f.members[0].Client(), newLogin(t, f.members[0])
	page, b := throughNginx(t, host.Listener.Addr().String()), newBrowser(t, chromium)
	eventually(t, "the lock is held", func() bool {
		_, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: "invoices", ClientID: "web-1", TTL: time.Hour})
		return err == nil
	})
	jobs, stopJobs := context.WithCancel(t.Context())
	inBackground(t, func(context.Context) {
		_ = schedule.Run(jobs, locks, "report", "@yearly", func(context.Context, time.Time, int64) error { return nil }) // it is cancelled
	})
	b.call("Page.navigate", object{"url": page}, nil)
	b.await("#jobs .name", "report")
	stopJobs()
	const isLive = `document.querySelector(".old") === null && document.title.startsWith("Locks work") && document.querySelector("#held").innerText === "1"`
	// On a busy host, the next view may lack its counts. So one script sees that the page is live, and stops it.
	whenLive := func(action string) { b.awaitTrue(isLive + " && (" + action + ", true)") }

	t.Log("a hidden or paused page does not look live")
	setHidden := func(hidden bool) string {
		return fmt.Sprintf(`(Object.defineProperty(document, "hidden", {value: %t, configurable: true}), document.dispatchEvent(new Event("visibilitychange")))`, hidden)
	}
	whenLive(setHidden(true))
	b.awaitTrue(`document.title.startsWith("Not live")`)
	b.awaitOld()
	b.eval(setHidden(false))
	whenLive(`document.querySelector("#pause").click()`)
	b.awaitTrue(`document.title.startsWith("Paused") && document.querySelector("#verdict").dataset.state === "unknown"`)
	b.awaitOld()

	t.Log("an outage outlasts a pause, and a stream")
	noError(t, errors.Join(f.members[1].Close(), f.members[2].Close()))
	begun, before := time.Now(), host.streams.Load()
	b.click("#pause")
	b.await("#summary", "Locks do not work at n1")
	b.awaitOld()
	testwait.Until(t, patience, pagePoll, "a second stream, after 10 s", func() bool { return host.streams.Load() >= before+2 && time.Since(begun) > 10*time.Second })
	b.eval(`document.title = ""`)
	b.awaitTrue(`document.title.startsWith("Locks do not work at n1")`)
	b.awaitOld()

	t.Log("a refusal says so, and a dead host does too")
	for _, c := range []struct {
		status  int32
		summary string
	}{{401, "Log in again"}, {403, "access was refused"}, {302, "Log in again"}, {503, "turned away"}} {
		host.refusal.Store(c.status)
		b.eval(setHidden(false))
		b.await("#summary", c.summary)
		b.awaitOld()
	}
	noError(t, host.Config.Close())
	b.await("#summary", "This member does not answer")
	b.awaitOld()
}

// hang holds a lock until the test ends, while four callers keep timing out on it.
func hang(t *testing.T, locks client.Client, lock string) {
	held, err := client.Hold(t.Context(), locks, lock, client.WithMetadata(map[string]string{"by": "alice"}))
	noError(t, err)
	t.Cleanup(func() { _ = held.Release(context.Background()) }) // it may be gone
	for range 4 {
		inBackground(t, func(ctx context.Context) {
			for ctx.Err() == nil && client.Do(ctx, locks, lock, func(context.Context, int64) error { return nil }, client.WithWait(5*time.Second)) != nil {
			}
		})
	}
}

func failJob(t *testing.T, locks client.Client, name string) {
	inBackground(t, func(ctx context.Context) {
		fail := func(context.Context, time.Time, int64) error {
			return errors.New("write report.pdf: no space left on device")
		}
		_ = schedule.Run(ctx, locks, name, "@every 2s", fail, schedule.OnError(func(time.Time, error) {})) // it ends with the test
	})
}

func TestLongStuckLockAmongThousandsIsFoundAndFreed(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	const lock = `zoe's  "bill" a\b 👩‍💻`
	b, c := newBrowser(t, needProgram(t, "chromium", "chromium-browser")), newWatchedCrew(t)
	hang(t, c.locks, lock)
	failJob(t, c.locks, "report")
	c.holdMany(3000)
	c.hold("busy", "web-1", time.Hour, strings.Split("abcdefghijkl", "")...)
	b.emulate(390, 700, "light")
	b.call("Page.navigate", object{"url": "http://" + c.http["n2"] + "?search=+FLEET+"}, nil)
	b.await("#shown", "100 of 3,000")
	for _, want := range []string{"timed out or gave up", fmt.Sprint("process ", os.Getpid(), " on host "), "by=alice", "still renews", "does not stop the holder", "no space left"} {
		b.await("#findings", want)
	}
	if text := b.eval(`document.querySelector("#findings").innerText`); !strings.Contains(text, `"`+lock+`"`) {
		t.Errorf("the banner does not have the name as it is: %s", text)
	}

	t.Log("links lead to rows and sections, and nothing needs a pointer")
	b.click(`#findings a[href^="#lock-zoe"]`)
	b.awaitInSight("tr.stuck:target")
	b.click(`nav a[href="#scheduled"]`)
	b.awaitInSight("#jobs-title")
	b.click("#jobs summary")
	b.await("#jobs .attempts", "no space left")
	b.awaitTrue(`document.querySelector("[title]") === null && document.documentElement.scrollWidth === 390`)

	t.Log("the page's command frees the lock")
	shell := exec.Command("sh", "-c", `raftlock() { printf '%s\n' "$@"; }; `+b.copyCommand())
	words, err := shell.Output()
	noError(t, err)
	var out strings.Builder
	if args := append(strings.Split(strings.TrimSpace(string(words)), "\n"), "--endpoints="+c.clients["n1"]); run(t.Context(), args, &out, &out) != 0 {
		t.Fatalf("%q: %s", args, &out)
	}
	b.awaitTrue(`!document.querySelector("#findings").innerText.includes("zoe")`)

	t.Log("a link names the other waiters")
	b.call("Page.navigate", object{"url": "http://" + c.http["n2"]}, nil)
	b.await("#events", "Forced release")
	b.await("#lock-busy .more-waiters", "and 2 more")
	b.follow("#lock-busy .more-waiters")
	b.awaitTrue(`document.querySelectorAll("#lock-busy .queue li").length === 12`)
	b.awaitInSight("#lock-busy")
}

// TestLongScreenshots makes the pictures of the monitoring guide, and others to look at.
func TestLongScreenshots(t *testing.T) {
	if *screenshots == "" {
		t.Skip("runs with -page.screenshots=DIRECTORY")
	}
	t.Parallel()
	b := newBrowser(t, needProgram(t, "chromium", "chromium-browser"))
	_, secret := newSecretFile(t)
	all := openInstances(t, 3, secret)
	for _, m := range all {
		eventually(t, "a ready instance", func() bool { return chans.IsClosed(m.Ready()) })
	}
	hang(t, all[1].Client(), "billing/customers/zoe")
	failJob(t, all[0].Client(), "billing/report")
	b.call("Page.navigate", object{"url": newLogin(t, all[0]).URL}, nil)
	b.await("#findings", "still renews")
	shoot := func(name string, width, height int, scheme string) {
		b.emulate(width, height, scheme)
		b.screenshot(filepath.Join(*screenshots, name+".png"))
	}
	shoot("page-trouble", 1200, 1100, "dark")
	shoot("page-phone", 390, 1260, "light")
	b.click("#jobs summary")
	shoot("trouble-light", 1200, 1900, "light")
	b.click("#pause")
	shoot("paused-light", 1200, 1300, "light")
	b.click(`nav a[href="#listed"]`)
	shoot("paused-phone-dark", 390, 1500, "dark")
}
