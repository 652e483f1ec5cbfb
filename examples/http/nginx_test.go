package http_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// secured is three processes with Join and a secret. dir has the certificates "proxy" and "late", which has expired.
type secured struct {
	dir     string
	apis    []string
	members []*process
}

func write(t *testing.T, file, text string) string {
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func serveWithSecret(t *testing.T, program string) secured {
	c := secured{dir: t.TempDir()}
	with := "--secret-file=" + write(t, filepath.Join(c.dir, "secret"), secret.New())
	for name, life := range map[string]string{"proxy": "90d", "late": "1ns"} {
		start(t, []string{program, "cert"}, name, with, "--dir", c.dir, "--valid-for", life).await(t, "Wrote")
	}
	peers := []string{testport.Reserve(t), testport.Reserve(t), testport.Reserve(t)}
	for i, peer := range peers {
		c.apis = append(c.apis, testport.Reserve(t))
		c.members = append(c.members, start(t, []string{program, "serve"}, with, "--data-dir", t.TempDir(), "--join", strings.Join(peers, ","),
			"--listen-peer", peer, "--listen-api", c.apis[i], "--auto-init", "--init-pause=1ms"))
	}
	for _, member := range c.members {
		member.await(t, "ready name=")
	}
	return c
}

// proxy is the address of nginx.
type proxy string

// startNginx runs the recipe with some texts replaced. A timeout of 1 s stands for nginx's default of 60 s.
func startNginx(t *testing.T, c secured, changes ...string) proxy {
	nginx, err := exec.LookPath("nginx")
	if err != nil {
		if nginx, err = exec.LookPath("/usr/sbin/nginx"); err != nil {
			t.Skip(err)
		}
	}
	recipe, err := os.ReadFile("nginx.conf")
	if err != nil {
		t.Fatal(err)
	}
	dir, addr, text := t.TempDir(), testport.Reserve(t), string(recipe)
	changes = append(changes, "10.0.0.1:7301", c.apis[0], "10.0.0.2:7301", c.apis[1], "10.0.0.3:7301", c.apis[2], "127.0.0.1:8080", addr, "/etc/raftlock", c.dir)
	for i := 0; i < len(changes); i += 2 {
		if !strings.Contains(text, changes[i]) {
			t.Fatalf("the recipe has no %q", changes[i])
		}
		text = strings.ReplaceAll(text, changes[i], changes[i+1])
	}
	start(t, []string{nginx}, "-e", "stderr", "-p", dir, "-c", write(t, filepath.Join(dir, "nginx.conf"), `daemon off; master_process off; pid pid; events {}
		http { access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
		proxy_read_timeout 1s;`+text+"}"))
	until(t, "nginx serves", func() bool { return proxy(addr).ask("locks", "").status == http.StatusOK })
	return proxy(addr)
}

type answer struct {
	status int
	Lease  string
	Locks  []struct{ Waiters int }
}

func (p proxy) ask(path, body string) answer { return p.askAs("localhost:8080", path, body) }

func (p proxy) askAs(host, path, body string) (a answer) {
	r, _ := http.NewRequest("POST", "http://"+string(p)+"/v1/"+path, strings.NewReader(body)) // the URL is valid
	r.Host = host
	if r.Header.Set("Content-Type", "application/json"); body == "" {
		r.Method = "GET"
	}
	if res, err := http.DefaultClient.Do(r); err == nil {
		defer res.Body.Close()
		a.status, _ = res.StatusCode, json.NewDecoder(res.Body).Decode(&a) // nginx's own answers are HTML
	}
	return a
}

// wait sends one request to each instance.
func (p proxy) wait(wait string) <-chan answer {
	answers := make(chan answer, 3)
	for range cap(answers) {
		go func() { answers <- p.ask("acquire", `{"lock": "busy", "ttl": "100ms", "wait": "`+wait+`"}`) }()
	}
	return answers
}

func waitBehindNginx(t *testing.T, c secured) {
	want := func(what string, status int, answers ...answer) {
		t.Helper()
		for _, a := range answers {
			if a.status != status {
				t.Fatalf("%s: status %d, want %d", what, a.status, status)
			}
		}
	}
	p := startNginx(t, c)
	want("the address as the host", 200, p.askAs("127.0.0.1:8080", "locks", ""))
	want("a foreign host name", 403, p.askAs("localhost.example:8080", "acquire", `{"lock": "busy", "ttl": "1h"}`))
	grant := p.ask("acquire", `{"lock": "busy", "ttl": "1h"}`)
	want("acquire", 200, grant)
	lease, waits := fmt.Sprintf(`{"lease": %q}`, grant.Lease), p.wait("2s")
	want("a wait beyond the default timeout", 409, <-waits, <-waits, <-waits)

	p = startNginx(t, c, "25h", "1s")
	waits = p.wait("1h")
	want("a wait that nginx ends", 504, <-waits, <-waits, <-waits)
	want("a renewal after timeouts", 200, p.ask("renew", lease))

	p = startNginx(t, c, "acquires 1000", "acquires 3")
	awaitWaiters := func(n int) {
		until(t, fmt.Sprint(n, " waiters"), func() bool {
			locks := p.ask("locks?lock=busy", "").Locks
			return len(locks) == 1 && locks[0].Waiters == n
		})
	}
	awaitWaiters(0)
	waits = p.wait("1h")
	awaitWaiters(3)
	want("an acquire beyond the limit", 429, p.ask("acquire", `{"lock": "free"}`))
	want("the holder's calls at the limit", 200, p.ask("renew", lease), p.ask("release", lease))
	want("the waiters", 200, <-waits, <-waits, <-waits)
}
