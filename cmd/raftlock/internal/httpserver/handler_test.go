package httpserver

import (
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/raftlock/raftlock/internal/serve/ownport"
)

// A request for port 80 names no port.
func TestLoopbackNamesNeedNoPort(t *testing.T) {
	for host, want := range map[string]int{
		"localhost": http.StatusNotFound, "127.0.0.1": http.StatusNotFound, "[::1]": http.StatusNotFound, "[::2]": http.StatusForbidden,
	} {
		answer := httptest.NewRecorder()
		onlyLocalNames(http.NotFoundHandler()).ServeHTTP(answer, &http.Request{Host: host})
		if answer.Code != want {
			t.Errorf("%s gets status %d, want %d", host, answer.Code, want)
		}
	}
}

func TestLoopbackPortAdmitsOnlyDirectCallers(t *testing.T) {
	header := func(name string) func(*http.Request) {
		return func(r *http.Request) { r.Header.Set(name, "192.0.2.7") }
	}
	behindTLS := func(r *http.Request) {
		r.TLS, r.Host = new(tls.ConnectionState), "locks.example"
		r.Header.Set("Via", "1.1 proxy")
	}
	for name, c := range map[string]struct {
		port   string
		change func(*http.Request)
		want   error
	}{
		"curl":                    {"127.0.0.1:7301", func(*http.Request) {}, nil},
		"an SSH tunnel":           {"127.0.0.1:7301", func(r *http.Request) { r.Host = "localhost:9000" }, nil},
		"another name":            {"127.0.0.1:7301", func(r *http.Request) { r.Host = "shop.example" }, errOtherName},
		"nginx":                   {"127.0.0.1:7301", func(r *http.Request) { r.ProtoMinor = 0 }, errProxied},
		"X-Forwarded-For":         {"localhost:7301", header("x-forwarded-for"), errProxied},
		"X-Real-IP":               {"[::1]:7301", header("X-Real-IP"), errProxied},
		"Forwarded":               {"127.0.0.1:7301", header("Forwarded"), errProxied},
		"a proxy with TLS":        {"127.0.0.1:7301", behindTLS, errProxied},
		"a proxy at an open port": {":7301", behindTLS, nil},
	} {
		r := httptest.NewRequest("GET", "http://127.0.0.1:7301/", nil)
		c.change(r)
		got := errors.New("not called")
		AdmitAnonymous(c.port, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got = ownport.AdmitAnonymous(r) })).ServeHTTP(nil, r)
		if got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
