package http_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// takers take one lock. Their arguments are a CA file, a certificate without its suffix, and URLs.
var takers = map[string][]string{
	"python": {"python3", "-uBc", `
import ssl, sys
from raftlock import Client
ca, cert, *urls = sys.argv[1:]
tls = ssl.create_default_context(cafile=ca or None)
if cert:
    tls.load_cert_chain(cert + ".pem", cert + ".key")
with Client(urls, tls).lock("a &b", wait=3600, metadata={"job": "7"}):
    pass
print("granted")`},
	"node": {"node", "--input-type=module", "-e", `
import { readFileSync as read } from "node:fs";
import { Client } from "./raftlock.mjs";
const [ca, cert, ...urls] = process.argv.slice(1);
const tls = { ...(ca && { ca: read(ca) }), ...(cert && { cert: read(cert + ".pem"), key: read(cert + ".key") }) };
await new Client(urls, tls).withLock("a &b", { waitMs: 3600e3, metadata: { job: "7" } }, async () => {});
console.log("granted");`, "--"},
}

func explainTLS(t *testing.T, c secured, taker []string) {
	ca, good, url := filepath.Join(c.dir, "proxy.ca.pem"), filepath.Join(c.dir, "proxy"), "https://"+c.apis[0]
	start(t, taker, ca, good, url).await(t, "granted")
	start(t, taker, "", good, url).await(t, "check the CA file")
	start(t, taker, ca, "", url).await(t, "check that your certificate")
	start(t, taker, ca, filepath.Join(c.dir, "late"), url).await(t, "certificate expired")
	c.members[0].await(t, "caller=late")
}

// waitAtMembers leaves the first attempt unanswered. The second one must come to the same
// member if that answers other requests, and otherwise to the next.
func waitAtMembers(t *testing.T, taker []string, firstAnswers bool) {
	var key atomic.Value
	member := func(first bool) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var ask struct {
				Wait     string
				Metadata map[string]string
			}
			_ = json.NewDecoder(r.Body).Decode(&ask) // a GET has no body
			own, acquires := r.Header.Get("Idempotency-Key"), r.URL.Path == "/v1/acquire"
			if acquires && key.CompareAndSwap(nil, own) || first && !firstAnswers && r.URL.Path != "/v1/" { // that needs no quorum
				<-r.Context().Done()
				return
			}
			wait, _ := time.ParseDuration(ask.Wait)
			if acquires && (first != firstAnswers || own != key.Load() || ask.Metadata["job"] != "7" || wait <= 0 || wait >= time.Hour) {
				t.Errorf("the retry has %+v and the key %s; it is at the first member: %t", ask, own, first)
			}
			fmt.Fprint(w, `{"lease": "l", "token": "1", "valid_for_ms": 600000}`)
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	start(t, taker, "", "", member(true), member(false)).await(t, "granted")
}

// passSilentMember lists a member that hangs first. A client that waits for the end of its attempt
// needs at least 5 s. A busy machine may be that slow too, but not every time.
func passSilentMember(t *testing.T, taker []string, ca, cert, url string) {
	silent, err := net.Listen("tcp", "127.0.0.1:0") // it never accepts
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	scheme, _, _ := strings.Cut(url, ":")
	until(t, "a grant before the first attempt times out", func() bool {
		began := time.Now()
		start(t, taker, ca, cert, scheme+"://"+silent.Addr().String(), url).await(t, "granted")
		return time.Since(began) < 5*time.Second
	})
}

// asyncTasks has more waiters than asyncio's thread pool has threads. No lock expires during the test.
const asyncTasks = `
import asyncio, contextlib, sys
from raftlock import Client, LockError
locks, count = Client(sys.argv[1:]), 0

async def increment(wait=3600):
    global count
    async with locks.lock("cart", ttl=3600, wait=wait) as held:
        value = count
        await asyncio.sleep(0.001)
        held.check()
        count = value + 1

async def main():
    with contextlib.suppress(KeyError):
        async with locks.lock("cart", ttl=3600):
            with contextlib.suppress(asyncio.TimeoutError):
                await asyncio.wait_for(increment(), 0.2)
            with contextlib.suppress(LockError):
                await increment(wait=0)
            raise KeyError
        sys.exit("the exception was swallowed")
    await asyncio.gather(*(increment() for _ in range(40)))

for deferred in (asyncio.sleep, lambda: (yield)):
    try:
        locks.lock("decorated")(deferred)
    except TypeError:
        continue
    raise AssertionError("a body that runs after the release was accepted")

@locks.lock("decorated")
def report():
    print("counted", count)

asyncio.run(main())
report()`

func TestArgumentsOfTheWrongTypeAreNamed(t *testing.T) {
	testsize.FullOnly(t)
	const python, node = "from raftlock import Client; ", `import { Client } from "./raftlock.mjs"; `
	for _, c := range []struct{ language, code, want string }{
		{"python", python + `Client("http://127.0.0.1:1")`, "urls must be a list, such as ['http://127.0.0.1:1']"},
		{"python", python + `Client([])`, "at least one URL"},
		{"python", python + `Client(["http://127.0.0.1:1"]).lock("a", ttl="10s")`, "ttl must be a number of seconds"},
		{"python", python + `Client(["http://127.0.0.1:1"]).lock("a", wait="10s")`, "wait must be a number of seconds"},
		{"python", python + `Client(["http://127.0.0.1:1"]).lock("a", cancel=True)`, "cancel must be a threading.Event"},
		{"node", node + `new Client("http://127.0.0.1:1")`, "TypeError: urls must be an array"},
		{"node", node + `new Client([])`, "TypeError: urls must be an array"},
	} {
		interpreter := map[string][]string{"python": {"python3", "-uBc"}, "node": {"node", "--input-type=module", "-e"}}[c.language]
		t.Run(c.language, func(t *testing.T) {
			if _, err := exec.LookPath(interpreter[0]); err != nil {
				t.Skip(err)
			}
			start(t, interpreter, c.code).await(t, c.want)
		})
	}
}
