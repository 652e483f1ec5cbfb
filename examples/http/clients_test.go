package http_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"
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
			if acquires && key.CompareAndSwap(nil, own) || first && !firstAnswers {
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
