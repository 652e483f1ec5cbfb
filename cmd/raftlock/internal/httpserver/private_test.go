package httpserver

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestPrivatePageNeedsItsKeyAndItsOwnOrigin(t *testing.T) {
	const own = "http://127.0.0.1:7000"
	for _, c := range []struct {
		url, site, origin string
		served            bool
	}{
		{own + "/KEY/", "none", "", true},
		{own + "/KEY/?format=events", "same-origin", own, true},
		{"http://localhost:9000/KEY", "", "", true},
		{own + "/", "", "", false},
		{own + "/KEX/?format=json", "", "", false},
		{own + "/KEY/", "cross-site", "", false},
		{own + "/KEY/", "same-site", "", false},
		{own + "/KEY/", "", "http://127.0.0.1:7001", false},
		{"http://other.example:7000/KEY/", "same-origin", "", false},
	} {
		r, served := httptest.NewRequest("GET", c.url, nil), false
		r.Header.Set("Sec-Fetch-Site", c.site)
		r.Header.Set("Origin", c.origin)
		requireKey("KEY", http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served = true })).ServeHTTP(httptest.NewRecorder(), r)
		if served != c.served {
			t.Errorf("%+v: served: %t", c, served)
		}
	}
}
