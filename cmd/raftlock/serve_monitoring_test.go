package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	promclient "github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/prommetrics"
	"github.com/raftlock/raftlock/schedule"
)

// browser is a headless Chromium with one tab. It speaks the DevTools protocol over a
// pipe: JSON messages, each ended by a zero byte.
type browser struct {
	t        *testing.T
	commands *os.File
	pipe     *os.File
	answers  *bufio.Reader
	lastID   int
	session  string
	events   []string // that came between the answers
}

type object = map[string]any

// needProgram returns the path of a program, or skips the test.
func needProgram(t *testing.T, names ...string) string {
	t.Helper()
	for _, name := range names {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Skipf("%s is not installed", names[0])
	return ""
}

func newBrowser(t *testing.T, chromium string) *browser {
	t.Helper()
	profile, err := os.MkdirTemp("", "chromium") // not t.TempDir: helper processes write to it until they notice the end
	noError(t, err)
	args := []string{
		"--headless", "--remote-debugging-pipe", "--user-data-dir=" + profile, "--disable-gpu", "--disable-quic", "--no-first-run",
		"--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--hide-scrollbars",
		"--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
	}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox")
	}
	theirIn, commands, err := os.Pipe()
	noError(t, err)
	answers, theirOut, err := os.Pipe()
	noError(t, err)
	process := exec.Command(chromium, args...)
	process.ExtraFiles = []*os.File{theirIn, theirOut}
	noError(t, process.Start())
	noError(t, theirIn.Close())
	noError(t, theirOut.Close())
	t.Cleanup(func() {
		_ = commands.Close() // Chromium ends with its pipe
		limit := time.AfterFunc(10*time.Second, func() { _ = process.Process.Kill() })
		defer limit.Stop()
		_ = process.Wait()
		_ = answers.Close()
		_ = os.RemoveAll(profile)
	})
	b := &browser{t: t, commands: commands, pipe: answers, answers: bufio.NewReader(answers)}
	var tab struct{ TargetID, SessionID string }
	b.call("Target.createTarget", object{"url": "about:blank"}, &tab)
	b.call("Target.attachToTarget", object{"targetId": tab.TargetID, "flatten": true}, &tab)
	b.session = tab.SessionID
	for _, domain := range []string{"Page", "Runtime", "Log", "Network"} {
		b.call(domain+".enable", object{}, nil)
	}
	return b
}

func (b *browser) call(method string, params object, result any) {
	b.t.Helper()
	b.lastID++
	command := object{"id": b.lastID, "method": method, "params": params}
	if b.session != "" {
		command["sessionId"] = b.session
	}
	text, err := json.Marshal(command)
	noError(b.t, err)
	_, err = b.commands.Write(append(text, 0))
	noError(b.t, err)
	noError(b.t, b.pipe.SetReadDeadline(time.Now().Add(patience)))
	for {
		text := b.receive()
		var answer struct {
			ID            int
			Result, Error json.RawMessage
		}
		noError(b.t, json.Unmarshal(text, &answer))
		switch {
		case answer.ID != b.lastID:
			b.events = append(b.events, string(text))
			continue
		case answer.Error != nil:
			b.t.Fatalf("%s: %s", method, answer.Error)
		case result != nil:
			noError(b.t, json.Unmarshal(answer.Result, result))
		}
		return
	}
}

func (b *browser) receive() []byte {
	b.t.Helper()
	text, err := b.answers.ReadBytes(0)
	noError(b.t, err)
	return text[:len(text)-1]
}

// follow clicks a link to another document, and waits until that has replaced this one. Chromium fails
// a question that the replacement interrupts.
func (b *browser) follow(link string) {
	b.t.Helper()
	before := len(b.events)
	b.click(link)
	isNavigation := func(event string) bool { return strings.Contains(event, `"method":"Page.frameNavigated"`) }
	for !slices.ContainsFunc(b.events[before:], isNavigation) {
		b.events = append(b.events, string(b.receive()))
	}
}

// eval returns the value of a JavaScript expression, as a string.
func (b *browser) eval(expression string) string {
	b.t.Helper()
	var answer struct{ Result struct{ Value string } }
	b.call("Runtime.evaluate", object{"expression": "String(" + expression + ")", "returnByValue": true}, &answer)
	return answer.Result.Value
}

// text is what a person reads in an element, with single blanks.
func (b *browser) text(selector string) string {
	b.t.Helper()
	return strings.Join(strings.Fields(b.eval("document.querySelector('"+selector+"')?.innerText")), " ")
}

// await waits until an element shows a text, and returns how long that took.
func (b *browser) await(selector, want string) time.Duration {
	b.t.Helper()
	begun := time.Now()
	ticker := time.NewTicker(25 * time.Millisecond)
	defer ticker.Stop()
	for !strings.Contains(b.text(selector), want) {
		if <-ticker.C; time.Since(begun) > patience {
			b.t.Fatalf("%s does not show %q. The page is: %.2000s", selector, want, b.text("body"))
		}
	}
	return time.Since(begun)
}

func (b *browser) press(key string, code int, text string) {
	b.t.Helper()
	b.call("Input.dispatchKeyEvent", object{"type": "keyDown", "key": key, "windowsVirtualKeyCode": code, "text": text}, nil)
	b.call("Input.dispatchKeyEvent", object{"type": "keyUp", "key": key, "windowsVirtualKeyCode": code}, nil)
}

// emulate sets the size of the screen, and "light" or "dark".
func (b *browser) emulate(width, height int, scheme string) {
	b.t.Helper()
	b.call("Emulation.setDeviceMetricsOverride", object{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600}, nil)
	b.call("Emulation.setEmulatedMedia", object{"features": []object{{"name": "prefers-color-scheme", "value": scheme}}}, nil)
}

func (b *browser) screenshot(file string) {
	b.t.Helper()
	var picture struct{ Data []byte }
	b.call("Page.captureScreenshot", object{}, &picture)
	noError(b.t, os.WriteFile(file, picture.Data, 0o644))
}

func TestEveryAlertIsTestedAndExplained(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile("../../" + name)
		noError(t, err)
		return string(text)
	}
	rules, tests, page := read("contrib/alerts.yml"), read("contrib/alerts_test.yml"), read("docs/guides/monitoring.md")
	alerts := regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(rules, -1)
	if explained := strings.Count(page, "\n| `Raftlock"); len(alerts) == 0 || len(alerts) != explained {
		t.Errorf("%d alerts, and %d are explained", len(alerts), explained)
	}
	for _, m := range alerts {
		if !strings.Contains(tests, "alertname: "+m[1]+"\n") || !regexp.MustCompile("\n\\| `"+m[1]+"` \\| [^|]").MatchString(page) {
			t.Errorf("%s lacks a test, or a row in docs/guides/monitoring.md", m[1])
		}
	}
	for _, name := range regexp.MustCompile(`raftlock_\w+`).FindAllString(rules, -1) {
		if !regexp.MustCompile("\\* `" + strings.TrimSuffix(name, "_bucket") + "[`{]").MatchString(read("docs/reference/metrics.md")) {
			t.Errorf("an alert uses %s, which is no documented metric", name)
		}
	}
}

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
	b.await("nav", "Events")
	for range 8 { // JSON, Pause, five sections, search
		b.press("Tab", 9, "")
	}
	b.call("Input.insertText", object{"text": "ayrol"}, nil)
	shows("#locks .name", "payroll")
	checkAccessibility(t, b)

	t.Log("a release by keyboard")
	b.eval(`window.prompt = () => "it hangs"`)
	b.press("Tab", 9, "")
	b.eval(`(document.body.style.paddingBottom = "200vh", scrollTo(0, document.body.scrollHeight))`) // as far down as in a long table
	b.press("Enter", 13, "\r")
	shows("#outcome", `Released "payroll"`)
	b.awaitInSight("#outcome")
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
		"main ", "status ", "heading Members", "table Locks", "columnheader Holder", "searchbox Search all tables by name or holder", "button Release payroll",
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
		noError(t, json.Unmarshal([]byte(text), &event))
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

func TestLongJobsInABrowser(t *testing.T) {
	testsize.LongOnly(t)
	b := newBrowser(t, needProgram(t, "chromium", "chromium-browser"))
	c := newWatchedCrew(t)
	var instance sync.WaitGroup
	t.Cleanup(instance.Wait)
	instance.Go(func() {
		runs := 0
		_ = schedule.Run(t.Context(), c.locks, "report", "@every 1s", func(ctx context.Context, _ time.Time, _ int64) error {
			switch runs++; runs {
			case 1:
				time.Sleep(2 * time.Second) // it overruns, so a due time is skipped
			case 2:
				return errors.New("<b>no disk</b>")
			default:
				<-ctx.Done()
			}
			return nil
		}, schedule.WithLock(client.WithClientID("web-1"))) // it ends with the test
	})
	b.emulate(1200, 1000, "light")
	b.call("Page.navigate", object{"url": "http://" + c.http["n2"]}, nil)
	for class, want := range map[string]string{
		"name": "report", "schedule": "@every 1s", "holder": "web-1", "next": ":", "success": ":", "error": "<b>no disk</b>", "overdue": "overdue by",
		"skipped": " skipped, last ",
	} {
		b.await("#jobs ."+class, want)
	}
	const results = `[...document.querySelectorAll("#jobs .history li")].map((mark) => mark.dataset.result).join()`
	eventually(t, "the strip shows the attempts", func() bool { return strings.Contains(b.eval(results), "succeeded,failed,running") })
	noError(t, schedule.Pause(t.Context(), c.locks, "report"))
	b.await("#jobs .next", "paused")
	eventually(t, "the job has a metric", func() bool {
		return strings.Contains(get(t, "http://"+c.http["n1"]+"/metrics"), `raftlock_job_overdue_seconds{name="report"}`)
	})
}

func TestLongGroupsInABrowser(t *testing.T) {
	testsize.LongOnly(t)
	b := newBrowser(t, needProgram(t, "chromium", "chromium-browser"))
	c := newWatchedCrew(t)
	runGroup(t, c.locks, "<b>web-1</b>")
	b.emulate(1200, 1000, "light")
	b.call("Page.navigate", object{"url": "http://" + c.http["n2"]}, nil)
	for class, want := range map[string]string{"name": "shop", "holder": "<b>web-1</b>", "items": "3", "client": "<b>web-1</b>", "waited": "3"} {
		b.await("#groups ."+class, want)
	}
	eventually(t, "the group has a metric", func() bool {
		return strings.Contains(get(t, "http://"+c.http["n1"]+"/metrics"), `raftlock_group_items{name="shop"} 3`)
	})
}

func TestLongAlertRules(t *testing.T) {
	testsize.LongOnly(t)
	out, err := exec.Command(needProgram(t, "promtool"), "test", "rules", "../../contrib/alerts_test.yml").CombinedOutput()
	if err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// A real Prometheus scrapes a real cluster under load. Each query of the dashboard must
// return a number.
func TestLongDashboardQueries(t *testing.T) {
	testsize.LongOnly(t)
	prometheus, promtool := needProgram(t, "prometheus"), needProgram(t, "promtool")
	own := newPapers(t, "localhost")
	c := newWatchedCrew(t)
	// The certificates' metrics need a member with TLS. It is a cluster of its own.
	secure, secureHTTP := newCrew(t, 1, "--peer-cert", own.cert, "--peer-key", own.key, "--peer-ca", own.ca), testport.Reserve(t)
	secure.flags = append(secure.flags, "--listen-http", secureHTTP)
	secure.start("n1")
	// The arbiter's metrics need one more cluster.
	_, members := openWithArbiter(t, 1)
	registry := promclient.NewRegistry()
	registry.MustRegister(prommetrics.NewMember(members[0]))
	arbitrated := httptest.NewServer(promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	defer arbitrated.Close()
	api := startPrometheus(t, prometheus, c.http["n1"], c.http["n2"], c.http["n3"], secureHTTP, arbitrated.Listener.Addr().String())

	ctx, stop := context.WithTimeout(t.Context(), 5*patience)
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	for range 3 {
		load.Go(func() {
			for ctx.Err() == nil {
				_ = client.Do(ctx, c.locks, "busy", func(context.Context, int64) error { return nil }) // any outcome is load
			}
		})
	}
	queries := dashboardQueries(t)
	for _, query := range queries {
		eventually(t, "a number for "+query, func() bool { return hasNumber(t, api, query) })
	}
	t.Logf("%d queries", len(queries))

	lint := exec.Command(promtool, "check", "metrics")
	lint.Stdin = strings.NewReader(get(t, "http://"+c.http["n1"]+"/metrics"))
	if out, err := lint.CombinedOutput(); err != nil {
		t.Errorf("the names do not follow Prometheus' conventions: %v: %s", err, out)
	}
}

func dashboardQueries(t *testing.T) (queries []string) {
	text, err := os.ReadFile("../../contrib/dashboard.json")
	noError(t, err)
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	noError(t, json.Unmarshal(text, &dashboard))
	variables := strings.NewReplacer("$job", "raftlock", "$__rate_interval", "1m")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, variables.Replace(target.Expr))
		}
	}
	if len(queries) != strings.Count(string(text), `"expr"`) {
		t.Fatalf("found only %d queries", len(queries))
	}
	return queries
}

// startPrometheus returns the address of a Prometheus that has loaded the alerts.
func startPrometheus(t *testing.T, program string, targets ...string) string {
	rules, err := filepath.Abs("../../contrib/alerts.yml")
	noError(t, err)
	config := fmt.Sprintf("{global: {scrape_interval: 1s}, rule_files: [%q], scrape_configs: [{job_name: raftlock, static_configs: [{targets: ['%s']}]}]}",
		rules, strings.Join(targets, "', '"))
	return runPrometheus(t, program, config)
}

func runPrometheus(t *testing.T, program, config string) string {
	dir, addr := t.TempDir(), testport.Reserve(t)
	noError(t, os.WriteFile(filepath.Join(dir, "config.yml"), []byte(config), 0o600))
	process := exec.Command(program, "--config.file", filepath.Join(dir, "config.yml"), "--storage.tsdb.path", dir, "--web.listen-address", addr)
	log := &lines{}
	process.Stderr = log
	noError(t, process.Start())
	t.Cleanup(func() {
		_ = process.Process.Kill()
		_ = process.Wait()
		if t.Failed() {
			t.Log(log)
		}
	})
	eventually(t, "Prometheus is ready", func() bool { return strings.Contains(log.String(), "Server is ready") })
	return addr
}

func hasNumber(t *testing.T, api, query string) bool {
	t.Helper()
	var answer struct {
		Data struct{ Result []struct{ Value [2]any } }
	}
	noError(t, json.Unmarshal([]byte(get(t, "http://"+api+"/api/v1/query?query="+url.QueryEscape(query))), &answer))
	for _, series := range answer.Data.Result {
		if series.Value[1] != "NaN" {
			return true
		}
	}
	<-time.After(100 * time.Millisecond) // nothing changes until the next scrape
	return false
}

func get(t *testing.T, url string) string {
	t.Helper()
	answer, err := http.Get(url)
	noError(t, err)
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	noError(t, err)
	if answer.StatusCode != http.StatusOK {
		t.Fatalf("%s: status %d: %s", url, answer.StatusCode, text)
	}
	return string(text)
}

func TestLongPageBehindALoginGoesOnUntilTheLogout(t *testing.T) {
	testsize.LongOnly(t)
	b := newBrowser(t, needProgram(t, "chromium", "chromium-browser"))
	page := embed.BehindLogin(newFleet(t, 1, nil).members[0].StatusHandler(), func(*http.Request) string { return "ada" })
	var streams atomic.Int32
	var loggedOut atomic.Bool
	host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if loggedOut.Load() {
			http.Error(w, "log in", http.StatusUnauthorized)
			return
		}
		if r.FormValue("format") == "events" {
			streams.Add(1)
		}
		page.ServeHTTP(w, r)
	}))
	defer host.Close()
	b.call("Page.navigate", object{"url": host.URL}, nil)
	b.await("#empty", "No lock is held")
	b.eval(`(window.alarms = 0, new MutationObserver(() => window.alarms += document.body.className === "stale").observe(document.body, {attributes: true}))`)
	before := int(streams.Load())
	eventually(t, "the page opens another stream without an alarm", func() bool { // a busy machine may cause a true one
		opened := int(streams.Load()) - before
		alarms, err := strconv.Atoi(b.eval("window.alarms"))
		return err == nil && opened > alarms
	})
	loggedOut.Store(true)
	b.await("#summary", "Log in again")
}
