package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// crew is a cluster of processes of raftlock serve.
type crew struct {
	t       *testing.T
	dir     string
	cluster string
	clients map[string]string // addresses for programs, which stay the same
	peers   map[string]string
	flags   []string
	runs    map[string]*program
	outs    map[string]*lines

	inherited []*os.File // are open in each member
}

// lines collects an output, and says when it changes.
type lines struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func newCrew(t *testing.T, size int, flags ...string) *crew {
	t.Helper()
	c := &crew{
		t: t, dir: t.TempDir(), clients: map[string]string{}, peers: map[string]string{}, flags: flags,
		runs: map[string]*program{}, outs: map[string]*lines{},
	}
	var cluster []string
	for i := range size {
		name := fmt.Sprint("n", i+1)
		c.clients[name], c.peers[name] = testport.Reserve(t), testport.Reserve(t)
		cluster = append(cluster, name+"="+c.peers[name])
	}
	c.cluster = strings.Join(cluster, ",")
	if size == 1 {
		c.flags = append(c.flags, "--standalone")
	}
	return c
}

func (c *crew) start(name string) {
	c.t.Helper()
	p := newProgram(c.t, "", append([]string{
		"serve", "--data-dir", filepath.Join(c.dir, name), "--listen-client", c.clients[name], "--tick-interval", "15ms",
	}, c.flags...))
	p.Env = append(p.Env, "RAFTLOCK_NAME="+name, "RAFTLOCK_INITIAL_CLUSTER="+c.cluster)
	c.outs[name] = &lines{}
	p.Stdout, p.ExtraFiles = c.outs[name], c.inherited
	c.runs[name] = p.start()
}

// ready waits until a member says that it serves.
func (c *crew) ready(name string) {
	c.t.Helper()
	want := fmt.Sprintf("ready name=%s client=%s peer=%s\n", name, c.clients[name], c.peers[name])
	eventually(c.t, name+" is ready", func() bool { return c.outs[name].String() != "" })
	if got := c.outs[name].String(); got != want {
		c.t.Fatalf("%s says %q, want %q", name, got, want)
	}
}

// stop ends a member gracefully. Windows has no signal for that, so it is killed there.
func (c *crew) stop(name string) {
	c.t.Helper()
	p := c.runs[name]
	if testsize.Windows {
		_ = p.Process.Kill() // end fails if it goes on
		p.end()
		return
	}
	if err := p.Process.Signal(syscall.SIGTERM); err != nil {
		c.t.Fatal(err)
	}
	if code := p.end(); code != exit.Done {
		c.t.Fatalf("%s ends with %d: %s", name, code, p.err.String())
	}
}

func (c *crew) dial() client.Client {
	c.t.Helper()
	cfg := client.DefaultClientConfig()
	for _, addr := range c.clients {
		cfg.Endpoints = append(cfg.Endpoints, addr)
	}
	locks, err := client.Dial(cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = locks.Close() })
	return locks
}

// Members of processes are restarted gracefully, each in its turn, while callers
// stand in a queue: nobody fails, and nobody loses the place.
func TestServeRestartsUnderWaiters(t *testing.T) {
	testsize.NeedsUnix(t, "SIGTERM")
	t.Parallel()
	c := newCrew(t, 3)
	for name := range c.clients {
		c.start(name)
	}
	for name := range c.clients {
		c.ready(name)
	}
	locks := c.dial()
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	held, err := locks.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "holder", TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	var order []string
	var mu sync.Mutex
	var waiting sync.WaitGroup
	for i := range 4 {
		id := fmt.Sprint("w", i)
		waiting.Go(func() {
			got, err := locks.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: id, RequestID: "r", Wait: true, TTL: time.Hour})
			if err != nil {
				t.Errorf("%s: %v", id, err)
				return
			}
			mu.Lock()
			order = append(order, id)
			mu.Unlock()
			if _, err := locks.Release(ctx, &client.ReleaseRequest{LockID: "a", ClientID: id, Version: got.Lock.Version}); err != nil {
				t.Errorf("release by %s: %v", id, err)
			}
		})
		eventually(t, id+" is in the queue", func() bool { return waiters(ctx, t, locks) == int32(i+1) })
	}
	for _, name := range []string{"n1", "n2", "n3"} {
		c.stop(name)
		c.start(name)
		c.ready(name)
		if n := waiters(ctx, t, locks); n != 4 {
			t.Errorf("after the restart of %s %d wait", name, n)
		}
	}
	if _, err := locks.Release(ctx, &client.ReleaseRequest{LockID: "a", ClientID: "holder", Version: held.Lock.Version}); err != nil {
		t.Fatal(err)
	}
	waiting.Wait()
	if got := strings.Join(order, " "); got != "w0 w1 w2 w3" {
		t.Errorf("granted in the order %s", got)
	}
	for name := range c.clients {
		c.stop(name)
	}
}

func waiters(ctx context.Context, t *testing.T, locks client.Client) int32 {
	t.Helper()
	info, err := locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "a"})
	if err != nil {
		t.Fatal(err)
	}
	return info.WaiterCount
}

// TLS on both sides, from files, and health over HTTP.
func TestServeWithTLS(t *testing.T) {
	t.Parallel()
	own := newPapers(t, "locks.example")
	health := testport.Reserve(t)
	c := newCrew(t, 1, "--client-cert", own.cert, "--client-key", own.key, "--client-ca", own.ca,
		"--peer-cert", own.cert, "--peer-key", own.key, "--peer-ca", own.ca, "--listen-health", health)
	c.start("n1")
	c.ready("n1")
	for _, args := range [][]string{
		{"--ca", own.ca, "--cert", own.cert, "--key", own.key, "--server-name", "locks.example"}, {"--ca", own.ca, "--server-name", "locks.example"},
	} {
		var out, errOut bytes.Buffer
		want := exit.Done
		if len(args) < 6 {
			want = exit.NoCluster // a member that asks for certificates
		}
		if code := run(t.Context(), append([]string{"ls", "--endpoints", c.clients["n1"]}, args...), &out, &errOut); code != want {
			t.Errorf("ls %v: exit code %d, want %d: %s", args, code, want, errOut.String())
		}
	}
	answer, err := http.Get("http://" + health + "/")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if answer.StatusCode != http.StatusOK || string(text) != "serving\n" || err != nil {
		t.Errorf("health: %d %q, %v", answer.StatusCode, text, err)
	}
	c.stop("n1")
}

func TestServeIgnoresHangUp(t *testing.T) {
	testsize.NeedsUnix(t, "SIGHUP")
	t.Parallel()
	c := newCrew(t, 1)
	c.start("n1")
	c.ready("n1")
	if err := c.runs["n1"].Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	if _, err := c.dial().Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "c"}); err != nil {
		t.Error(err)
	}
	c.stop("n1")
}

func TestServeRefuses(t *testing.T) {
	t.Parallel()
	own, taken := newPapers(t, "locks.example"), newFleet(t, 1, nil)
	minimal := []string{"--name", "n1", "--data-dir", filepath.Join(t.TempDir(), "d"), "--standalone"}
	for name, c := range map[string]struct {
		args []string
		code int
		says string
	}{
		"no name":      {[]string{"--data-dir", "d", "--initial-cluster", "n1=127.0.0.1:7101"}, exit.Usage, "--name is required"},
		"no directory": {[]string{"--standalone"}, exit.Usage, "--data-dir is required"},
		"no flag":      {nil, exit.Usage, "no mode is set; choose one: --arbiter kubernetes:NAME"},
		"no mode": {
			[]string{"--name", "n1", "--data-dir", filepath.Join(t.TempDir(), "new")}, exit.Failed, "no mode is set; choose one: --arbiter kubernetes:NAME",
		},
		"no other member": {
			[]string{"--name", "n1", "--data-dir", filepath.Join(t.TempDir(), "new"), "--initial-cluster", "n1=127.0.0.1:0"}, exit.Failed, "--initial-cluster: names no other member. For a cluster of several members, list all names and addresses, identically on every member. For a cluster of one member, pass --standalone;",
		},
		"a cluster that is none": {
			append(minimal, "--initial-cluster", "n1"), exit.Usage, `--initial-cluster: members "n1"`,
		},
		"a level that is none": {append(minimal, "--log-level", "loud"), exit.Usage, `--log-level "loud"`},
		"a port alone":         {append(minimal, "--listen-client", "7001"), exit.Usage, `--listen-client "7001" is not host:port`},
		"a URL":                {append(minimal, "--listen-http", "http://localhost"), exit.Usage, `--listen-http "http://localhost" is not host:port`},
		"a port too large":     {append(minimal, "--listen-peer", "127.0.0.1:99999"), exit.Usage, `--listen-peer "127.0.0.1:99999" is not host:port`},
		"a host alone":         {append(minimal, "--listen-health", "localhost"), exit.Usage, `--listen-health "localhost" is not host:port`},
		"half a pair":          {append(minimal, "--client-cert", own.cert), exit.Usage, "--client-cert and --client-key are both needed"},
		"peers that anybody is": {
			append(minimal, "--peer-cert", own.cert, "--peer-key", own.key), exit.Usage, "--peer-ca is required",
		},
		"no certificate": {
			append(minimal, "--client-cert", own.key, "--client-key", own.key), exit.Usage, "read --client-cert",
		},
		"another machine": {
			append(minimal, "--listen-client", "10.1.2.3:7001"), exit.Failed, "--client-cert: is required to listen at 10.1.2.3:7001",
		},
		"another machine without a policy": {
			append(minimal, "--listen-client", "10.1.2.3:7001", "--client-cert", own.cert, "--client-key", own.key, "--client-ca", own.ca), exit.Usage, "--policy is required to serve clients at 10.1.2.3:7001",
		},
		"another machine, when told so": {
			append(minimal, "--listen-client", "192.0.2.1:7001", "--client-cert", own.cert, "--client-key", own.key, "--no-policy"), exit.Failed, "listen for clients",
		},
		"a policy without certificates": {append(minimal, "--policy", "p.json"), exit.Usage, "--policy needs --client-ca"},
		"a policy that is none": {
			append(minimal, "--client-cert", own.cert, "--client-key", own.key, "--client-ca", own.ca, "--policy", own.ca), exit.Usage, "--policy: policy " + own.ca + ": line 1",
		},
		"no place for the audit log": {append(minimal, "--audit-log", own.ca+"/audit"), exit.Usage, "--audit-log: "},
		"a check that is none":       {append(minimal, "--peer-check", "no"), exit.Failed, `--peer-check: "no" is not host, name or off`},
		"not of the cluster": {
			append(minimal, "--initial-cluster", "n2=127.0.0.1:7102"), exit.Failed, `--initial-cluster: does not name this member "n1"`,
		},
		"a port that is taken": {append(minimal, "--listen-client", taken.endpoints()), exit.Failed, "listen for clients"},
		"a health port that is taken": {
			append(minimal, "--listen-client", "127.0.0.1:0", "--listen-health", taken.endpoints()), exit.Failed, "listen for --listen-health",
		},
	} {
		var out, errOut bytes.Buffer
		code := run(t.Context(), append([]string{"serve"}, c.args...), &out, &errOut)
		if code != c.code || !strings.Contains(errOut.String(), c.says) || out.Len() > 0 {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s%s", name, code, c.code, c.says, out.String(), errOut.String())
		}
	}
}

// While the first start waits for a member, status names it. A member that is told to
// end meanwhile ends well.
func TestServeWaitsForTheOthers(t *testing.T) {
	t.Parallel()
	c := newCrew(t, 2)
	c.start("n1")
	s := &session{t: t, endpoints: c.clients["n1"]}
	want := "not serving: the first start waits for n2 (" + c.peers["n2"] + ": connection refused)"
	eventually(t, "status says "+want, func() bool {
		code, out := s.run("status")
		return code == exit.Failed && strings.Contains(out, want)
	})
	c.stop("n1")
	if out := c.outs["n1"].String(); out != "" {
		t.Errorf("it says %q", out)
	}
}

// fetch returns the status and the body, or 0 and the error. host may be empty.
func fetch(t *testing.T, secure *tls.Config, url, host string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), "GET", url, nil)
	noError(t, err)
	req.Host = host
	answer, err := (&http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return 0, err.Error()
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	noError(t, err)
	return answer.StatusCode, string(text)
}

func TestServeHTTP(t *testing.T) {
	t.Parallel()
	addr := testport.Reserve(t)
	c := newCrew(t, 1, "--listen-http", addr)
	c.start("n1")
	c.ready("n1")
	for path, want := range map[string]string{
		"/": "<title>raftlock</title>", "/?format=json": `"state":`, "/metrics": "\nraftlock_build_info{", "/health": "serving",
	} {
		eventually(t, path+" has "+want, func() bool { // a member that was paused is not healthy for a moment
			code, text := fetch(t, nil, "http://"+addr+path, "")
			return code == http.StatusOK && strings.Contains(text, want)
		})
	}
	if code, _ := fetch(t, nil, "http://"+addr, "attacker.example"); code != http.StatusForbidden {
		t.Errorf("a foreign host name gets status %d", code)
	}
	c.stop("n1")
}

// Parsed headers can take 25 times their size, and each port keeps up to 512 requests.
func TestHTTPRefusesLargeHeaders(t *testing.T) {
	t.Parallel()
	page, health := testport.Reserve(t), testport.Reserve(t)
	c := newCrew(t, 1, "--listen-http", page, "--listen-health", health)
	c.start("n1")
	c.ready("n1")
	for _, test := range []struct {
		addr    string
		kib     int
		refused bool
	}{{health, 3, false}, {health, 9, true}, {page, 31, false}, {page, 37, true}} {
		req, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+test.addr+"/health", nil)
		noError(t, err)
		req.Header.Set("Cookie", strings.Repeat("a", test.kib<<10))
		answer, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		noError(t, err)
		_ = answer.Body.Close() // the body of a refusal may end with a reset
		if test.refused != (answer.StatusCode == http.StatusRequestHeaderFieldsTooLarge) {
			t.Errorf("%+v: status %d", test, answer.StatusCode)
		}
	}
	c.stop("n1")
}

// An answer that is not read stays in memory, so a stranger must not choose its size.
func TestHTTPDoesNotRepeatALongPath(t *testing.T) {
	t.Parallel()
	addr := testport.Reserve(t)
	c := newCrew(t, 1, "--listen-http", addr)
	c.start("n1")
	c.ready("n1")
	req, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+addr+"//"+strings.Repeat("&", 30<<10), nil)
	noError(t, err)
	answer, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	noError(t, err)
	noError(t, answer.Body.Close())
	if answer.StatusCode != http.StatusNotFound {
		t.Errorf("status %d, with a location of %d bytes", answer.StatusCode, len(answer.Header.Get("Location")))
	}
	c.stop("n1")
}

func TestServeHTTPWithTheTLSOfClients(t *testing.T) {
	t.Parallel()
	addr, files := testport.Reserve(t), certtest.NewCA(t, "ca").Files(t, certtest.Leaf{Name: "n1"})
	c := newCrew(t, 1, "--listen-http", addr, "--client-cert", files.Cert, "--client-key", files.Key, "--client-ca", files.CA)
	c.start("n1")
	c.ready("n1")
	for own, want := range map[certs.Files]int{files: http.StatusOK, {CA: files.CA}: 0} {
		source, err := certs.Open(nil, own, nil)
		noError(t, err)
		if code, text := fetch(t, source.Config(), "https://"+addr+"/metrics", ""); code != want {
			t.Errorf("with certificate %q: status %d, want %d: %.200s", own.Cert, code, want, text)
		}
	}
	c.stop("n1")
}

func TestServeRefusesOpenHTTPForOtherMachines(t *testing.T) {
	t.Parallel()
	for want, more := range map[string][]string{"needs TLS": nil, "needs --policy": {"--client-cert", "c", "--client-key", "k"}} {
		var out bytes.Buffer
		args := append([]string{"serve", "--name", "n1", "--data-dir", t.TempDir(), "--standalone", "--listen-http", "192.0.2.1:7201"}, more...)
		if code := run(t.Context(), args, &out, &out); code != exit.Usage || !strings.Contains(out.String(), want) {
			t.Errorf("exit code %d: %s", code, &out)
		}
	}
}

// busyMachine are the warnings that are true when other tests take all processors and the disk.
var busyMachine = regexp.MustCompile(`paused|busy|slow|disk: `)

func TestFirstStartLogsWhatRunsAndNoWarning(t *testing.T) {
	t.Parallel()
	c := newCrew(t, 1, "--log-format", "json", "--cluster-name", "shop", "--allow-member-changes=false")
	c.start("n1")
	c.ready("n1")
	c.stop("n1")
	log := strings.Split(strings.TrimSpace(c.runs["n1"].err.String()), "\n")
	for i, text := range log {
		var line map[string]any
		if err := json.Unmarshal([]byte(text), &line); err != nil {
			t.Fatalf("%v: %s", err, text)
		}
		if line["level"] != "INFO" && !busyMachine.MatchString(text) {
			t.Errorf("a healthy member logs %s", text)
		}
		if i == 0 && (line["version"] == nil || line["cluster"] != "shop" || line["initial_members"] != c.cluster ||
			line["peer_address"] != c.peers["n1"] || line["client_address"] != c.clients["n1"]) {
			t.Errorf("the first line is %s", text)
		}
	}
}

// An operator who has lost a disk can replace the member at once: a cluster that was
// started as the documentation says lets him.
func TestServeAllowsMemberChanges(t *testing.T) {
	t.Parallel()
	c := newCrew(t, 1)
	c.start("n1")
	c.ready("n1")
	s := &session{t: t, endpoints: c.clients["n1"]}
	if got := partsOf(s); got != "n1 voter" {
		t.Errorf("the members are %q", got)
	}
}

// A certificate that is renewed on disk is shown to the next client, without a restart.
func TestServeUsesRenewedCertificates(t *testing.T) {
	t.Parallel()
	own := newPapers(t, "locks.example")
	c := newCrew(t, 1, "--client-cert", own.cert, "--client-key", own.key)
	c.start("n1")
	c.ready("n1")
	shown := func() int64 {
		t.Helper()
		roots := own.server(t).ClientCAs
		conn, err := tls.Dial("tcp", c.clients["n1"], &tls.Config{ServerName: "locks.example", RootCAs: roots, NextProtos: []string{"h2"}})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		return conn.ConnectionState().PeerCertificates[0].SerialNumber.Int64()
	}
	if got := shown(); got != 2 {
		t.Errorf("it shows certificate %d", got)
	}
	own.renew(3)
	if got := shown(); got != 3 {
		t.Errorf("after the renewal it shows certificate %d", got)
	}
	c.stop("n1")
}
