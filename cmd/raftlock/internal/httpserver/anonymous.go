package httpserver

import (
	"errors"
	"net/http"
	"net/url"
	"slices"

	"github.com/raftlock/raftlock/internal/base/parse"
	"github.com/raftlock/raftlock/internal/serve/ownport"
)

var (
	errOtherName = errors.New("without TLS, this port answers only for localhost: use that name, or start the member with --insecure")
	errProxied   = errors.New("this port is only for its own machine, but the request has a proxy's header, or is HTTP/1.0:" +
		" give the member a secret and the proxy a certificate, or start the member with --insecure if the proxy has a login")
)

// AdmitAnonymous lets a member's handlers at addr serve callers without a certificate, if the client port would.
// At a loopback address, those must be local. The flags have checked that any other address is meant to be open.
func AdmitAnonymous(addr string, next http.Handler) http.Handler {
	isLocal := namesLoopback(addr)
	return ownport.Handler(next, func(r *http.Request) error {
		switch {
		case r.TLS == nil && !namesLoopback(r.Host):
			return errOtherName
		case isLocal && isProxied(r):
			return errProxied
		}
		return nil
	})
}

// namesLoopback takes a host, with or without a port.
func namesLoopback(host string) bool { return parse.IsLoopback((&url.URL{Host: host}).Hostname()) }

var proxyHeaders = []string{"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip"}

// isProxied recognizes the defaults of many proxies. nginx adds no header. Before 1.29.7 it spoke HTTP/1.0, which no
// browser does. Later versions speak HTTP/1.1, and nothing tells them from curl.
func isProxied(r *http.Request) bool {
	return !r.ProtoAtLeast(1, 1) || slices.ContainsFunc(proxyHeaders, func(name string) bool { return r.Header[name] != nil })
}
