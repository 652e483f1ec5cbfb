package http_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/internal/testutil/testwait"
)

var workers = map[string][]string{"python": {"python3", "-B", "counter.py"}, "node": {"node", "counter.mjs"}}

type process struct {
	output testlog.Buffer
	kill   func()
}

func start(t *testing.T, command []string, args ...string) *process {
	p, cmd := new(process), exec.Command(command[0], append(command[1:], args...)...)
	cmd.Stdout, cmd.Stderr, cmd.Env = &p.output, &p.output, append(cmd.Environ(), "no_proxy=*")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p.kill = sync.OnceFunc(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	t.Cleanup(func() {
		if p.kill(); t.Failed() {
			t.Logf("%s:\n%s", cmd, &p.output)
		}
	})
	return p
}

func (p *process) await(t *testing.T, text string) {
	t.Helper()
	until(t, text, func() bool { return strings.Contains(p.output.String(), text) })
}

func until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	testwait.Until(t, time.Minute, 10*time.Millisecond, what, holds)
}

// cluster is processes of raftlock serve, which are named after their index.
type cluster struct {
	members []*process
	urls    []string
	locks   client.Client
}

func serve(t *testing.T, program string, size int, flags ...string) (c cluster) {
	var peers []string
	for i := range size {
		peers = append(peers, fmt.Sprintf("%d=%s", i, testport.Reserve(t)))
	}
	cfg := client.DefaultClientConfig()
	cfg.Endpoints = nil
	for i := range size {
		api, grpc := testport.Reserve(t), testport.Reserve(t)
		c.urls, cfg.Endpoints = append(c.urls, "http://"+api), append(cfg.Endpoints, grpc)
		c.members = append(c.members, start(t, append([]string{program, "serve"}, flags...), "--name", strconv.Itoa(i), "--data-dir", t.TempDir(),
			"--initial-cluster", strings.Join(peers, ","), fmt.Sprint("--standalone=", size == 1), "--listen-client", grpc, "--listen-api", api))
	}
	for _, member := range c.members {
		member.await(t, "ready name=")
	}
	var err error
	if c.locks, err = client.Dial(cfg); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.locks.Close() })
	return c
}

// counter is a fenced store.
type counter struct {
	guard fence.Guard
	url   string

	mu    sync.Mutex
	value int
	calls map[string]int // by method and worker
}

func newCounter(t *testing.T) *counter {
	c := &counter{calls: map[string]int{}}
	server := httptest.NewServer(c.guard.Handler(func(*http.Request) string { return "counter" },
		http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			value, _ := strconv.Atoi(r.FormValue("value"))
			fmt.Fprint(w, c.call(r.Method, r.UserAgent(), value))
		})))
	t.Cleanup(server.Close)
	c.url = server.URL
	return c
}

func (c *counter) call(method, worker string, value int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calls[method+" "+worker]++; method == "PUT" {
		c.value = value
	}
	return c.value
}

func (c *counter) count(call string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.calls[call]
}

func (c *counter) increment(ctx context.Context, token int64) error {
	var value int
	if err := c.guard.Do(ctx, "counter", token, func() error { value = c.call("GET", "go", 0); return nil }); err != nil {
		return err
	}
	return c.guard.Do(ctx, "counter", token, func() error { c.call("PUT", "go", value+1); return nil })
}

func TestLongExamples(t *testing.T) {
	testsize.LongOnly(t)
	for _, tool := range []string{"python3", "node", "curl"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skip(err)
		}
	}
	program := filepath.Join(t.TempDir(), "raftlock")
	if out, err := exec.Command("go", "build", "-o", program, "../../cmd/raftlock").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Run("no increment is lost with the leader", func(t *testing.T) { countDuringFailover(t, serve(t, program, 3)) })
	t.Run("a lower DefaultTTL", func(t *testing.T) {
		c := serve(t, program, 1, "--default-ttl=5s", "--max-ttl=5s") // so it refuses a TTL of 30 s
		for _, taker := range takers {
			start(t, taker, "", "", c.urls[0]).await(t, "granted")
		}
	})
	t.Run("curl", func(t *testing.T) {
		script := start(t, []string{"sh", "curl.sh"}, serve(t, program, 1).urls...)
		for _, answer := range []string{`"lock":"report"`, "valid_for_ms", "{}"} {
			script.await(t, answer)
		}
	})
	t.Run("secret", func(t *testing.T) {
		c := serveWithSecret(t, program)
		t.Run("nginx", func(t *testing.T) { waitBehindNginx(t, c) })
		for name, taker := range takers {
			t.Run(name+" explains TLS", func(t *testing.T) { explainTLS(t, c, taker) })
			t.Run(name+" passes a silent member", func(t *testing.T) {
				passSilentMember(t, taker, filepath.Join(c.dir, "proxy.ca.pem"), filepath.Join(c.dir, "proxy"), "https://"+c.apis[0])
			})
		}
	})
	t.Run("rotation", func(t *testing.T) {
		t.Parallel()
		rotateSecret(t, program)
	})
	t.Run("asyncio", func(t *testing.T) {
		start(t, []string{"python3", "-uBc", asyncTasks}, serve(t, program, 1).urls...).await(t, "counted 40")
	})
	for name, taker := range takers {
		t.Run(name+" passes a silent member", func(t *testing.T) {
			t.Parallel()
			passSilentMember(t, taker, "", "", serve(t, program, 1).urls[0])
		})
		for what, answers := range map[string]bool{" stays with a member that answers": true, " leaves a silent member": false} {
			t.Run(name+what, func(t *testing.T) {
				t.Parallel()
				waitAtMembers(t, taker, answers)
			})
		}
	}
	for name, command := range workers {
		t.Run(name+" renews and hears of a loss", func(t *testing.T) {
			t.Parallel()
			c, store := serve(t, program, 1), newCounter(t)
			slow := start(t, command, store.url, "4", c.urls[0])
			until(t, "work that outlasts the TTL", func() bool { return store.count("PUT "+name) > 0 })
			slow.kill()
			store = newCounter(t)
			endless := start(t, command, store.url, "3600", c.urls[0])
			until(t, "the work begins", func() bool { return store.count("GET "+name) > 0 })
			c.members[0].kill()
			endless.await(t, "the lock is lost")
		})
	}
}

func countDuringFailover(t *testing.T, c cluster) {
	var leader int
	until(t, "a leader", func() bool {
		status, err := c.locks.GetStatus(t.Context(), &client.GetStatusRequest{})
		if err == nil {
			leader, err = strconv.Atoi(status.RaftStatus.LeaderID)
		}
		return err == nil
	})
	store := newCounter(t)
	for _, command := range workers {
		for range 2 { // all begin at the leader, so all must change members
			start(t, command, append([]string{store.url, "0.005", c.urls[leader]}, c.urls...)...)
		}
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for t.Context().Err() == nil {
			_ = client.Do(t.Context(), c.locks, "counter", store.increment, client.WithTTL(3*time.Second)) // the store counts the successes
		}
	})
	progress := func() {
		for _, call := range []string{"PUT python", "PUT node", "PUT go"} {
			want := store.count(call) + 20
			until(t, call, func() bool { return store.count(call) >= want })
		}
	}
	progress()
	c.members[leader].kill()
	progress()
	store.mu.Lock()
	defer store.mu.Unlock()
	if made := store.calls["PUT python"] + store.calls["PUT node"] + store.calls["PUT go"]; store.value != made {
		t.Errorf("the counter is %d after %d increments", store.value, made)
	}
	t.Log(store.calls)
}
