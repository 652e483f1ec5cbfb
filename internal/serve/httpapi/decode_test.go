package httpapi

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// What the decoder accepts must mean the same to encoding/json.
func FuzzDecode(f *testing.F) {
	f.Add(`{"lock": "a", "ttl": "30s", "wait": "1s", "priority": -1, "metadata": {"a": "b"}, "shared": false, "permits": 1, "limit": 2}`)
	f.Add(leaseOf(object{"lease": lease{Lock: "a", Client: clientPrefix, Token: 1}}))
	f.Add("prefix=a&after=b&limit=5")
	f.Fuzz(func(t *testing.T, text string) {
		var plain struct{ Lock, Lease string }
		err := json.Unmarshal([]byte(strings.TrimPrefix(text, "\uFEFF")), &plain)
		if ask, p := decodeAcquire([]byte(text)); p != nil {
			if p.Status != 400 || p.Detail == "" || len(p.Detail) > 1024 {
				t.Errorf("refused with %+v", p)
			}
		} else if err != nil || ask.LockID != plain.Lock || ask.LockID == "" || ask.TTL < 0 || ask.Weight > ask.Limit {
			t.Errorf("accepted as %+v", ask)
		}
		if l, p := decodeLease([]byte(text)); p == nil && (err != nil || l.String() != plain.Lease) {
			t.Errorf("accepted as %#v", l)
		}
		if _, list, _ := decodeQuery(text); list != nil && (list.Limit < 1 || list.Limit > maxPage) {
			t.Errorf("accepted as %+v", list)
		}
	})
}

func TestChunkedBodyIsReadOnlyToTheLimit(t *testing.T) {
	inCluster(t, func(a *api) {
		body := strings.NewReader(strings.Repeat(" ", 4*maxBody))
		r, w := httptest.NewRequest("POST", "/v1/acquire", body), httptest.NewRecorder()
		r.ContentLength = -1
		r.Header.Set("Content-Type", "application/json")
		a.handlers[0].ServeHTTP(w, r)
		if read := int(body.Size()) - body.Len(); w.Code != http.StatusRequestEntityTooLarge || read > maxBody+1 {
			a.Errorf("status %d after %d bytes", w.Code, read)
		}
	})
}
