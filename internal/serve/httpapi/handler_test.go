package httpapi

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestRefusalsNameTheirCause(t *testing.T) {
	inCluster(t, func(a *api) {
		refused := func(status int, cause, path, body string, headers ...string) {
			a.Helper()
			if p := a.want(status, 0, path, body, headers...); !strings.Contains(p["detail"].(string), cause) || p["outcome_unknown"] != false {
				a.Errorf("%v does not say %q", p, cause)
			}
		}
		for body, cause := range map[string]string{
			`{}`: `"lock" is missing`, "\uFEFF": "body is missing", `[]`: "object", `{"lock"`: "not JSON", try + try: "not JSON", "{\"lock\": \"\xff\"}": "UTF-8",
			`{"Lock": "a"}`: "unknown field", `{"lock": "a", "lock": "b"}`: "repeated",
			`{"lock": "a", "ttl": 30}`: "duration", `{"lock": "a", "wait": "-1s"}`: "negative", `{"lock": "a", "ttl": "1ms"}`: "ttl",
			`{"lock": "a", "priority": 5000}`: "priority", `{"lock": "a", "permits": 2}`: "limit",
			`{"lock": "a", "shared": true, "limit": 2}`: "either",
		} {
			refused(400, cause, "acquire", body)
		}
		for _, bad := range []string{"order-7", "", "00000000-0000-0000-0000-000000000000", strings.Replace(key, "-4", "-5", 1)} {
			refused(400, "random UUID", "acquire", try, "Idempotency-Key", bad)
		}
		for query, cause := range map[string]string{"x=1": "unknown", "limit=0": "limit", "prefix=*": "prefix", "lock=a&prefix=b": "only", "lock=": "lock"} {
			refused(400, cause, "locks?"+query, "")
		}
		refused(400, "lease", "release", `{"lease": "x"}`)
		refused(400, `"lease" is missing`, "renew", `{}`)
		refused(413, "65536", "acquire", try+strings.Repeat(" ", maxBody))
		refused(415, "Content-Type", "acquire", try, "Content-Type", "text/plain")
		refused(403, "web pages", "acquire", try, "Origin", "http://example.com")
		refused(404, "/v1/acquire", "take", try)
		refused(405, "POST", "acquire", "")
		refused(403, "permission", "acquire", try, "From", "eve")
		refused(429, "calls per second", "acquire", try, "From", "eve")
		a.equal("locks", a.want(200, 0, "locks", "")["locks"], "[]")
	})
}

func TestDrainEndsWaitsAndCallsAreCounted(t *testing.T) {
	inCluster(t, func(a *api) {
		service := a.handlers[0].Service
		a.want(200, 0, "acquire", try)
		waiting := a.start(a.Context(), 0, "acquire", wait, "Idempotency-Key", key)
		time.Sleep(time.Second)
		a.equal("drain", service.Drain(a.Context()), nil)
		a.equal("unknown after a wait", waiting(503)["outcome_unknown"], true)
		a.equal("unknown for a new call", a.want(503, 0, "acquire", try)["outcome_unknown"], false)
		a.equal("counts", service.RPCs()[0].Handled, map[string]int{"OK": 1, "Unavailable": 2})
	})
}

func TestWhatOrdinaryToolsSendIsAccepted(t *testing.T) {
	inCluster(t, func(a *api) {
		a.want(200, 0, "acquire", "\uFEFF"+try, "Idempotency-Key", strings.Replace(key, "-4", "-7", 1))
		a.want(200, 0, "acquire", `{"lock": "b", "wait": "0s", "priority": 0, "metadata": {}, "shared": false, "permits": 1, "limit": 1}`)
		a.equal("locks", len(a.want(200, 0, "locks?lock=a&limit=100&prefix=&after=", "")["locks"].([]any)), 1)
		for path, status := range map[string]int{"/v1/locks": 200, "/v1/acquire": 405} {
			w := httptest.NewRecorder()
			a.handlers[0].ServeHTTP(w, httptest.NewRequest("HEAD", path, nil))
			a.equal("HEAD "+path, w.Code, status)
		}
	})
}
