package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/group"
)

const (
	// holdLimit is how long a request waits for an owner. It outlasts the TTL of one that has died.
	holdLimit = 15 * time.Second
	// answerLimit is how long an owner may take to begin its response. The body has no limit.
	answerLimit = 30 * time.Second

	forwardedHeader = "Shop-Forwarded"
	refusedHeader   = "Shop-Refused"
)

var errRefused = errors.New("the instance does not serve this at the moment")

// router gets a request to the one instance that may serve it.
//
// It retries only if it could not connect, or if the receiver rejected the request without reading
// it. Any other failure is a 502, because the request may have taken effect. Bodies and streams pass
// through without buffering or a time limit. A stream ends when its item moves or the forwarding
// instance stops, so clients must reconnect.
type router struct{ transport *http.Transport }

func newRouter(transport *http.Transport) router {
	transport.ExpectContinueTimeout, transport.ResponseHeaderTimeout = answerLimit, answerLimit
	transport.MaxIdleConnsPerHost, transport.IdleConnTimeout = 64, time.Minute
	transport.DisableCompression = true
	return router{transport}
}

// route holds a request until serveHere has served it, or it was delivered to the holder that find
// names. Only the first instance forwards, so a request cannot go in circles.
func (rt router) route(w http.ResponseWriter, r *http.Request, find func(context.Context) (group.Holder, error), serveHere func() bool) {
	hold, cancel := context.WithTimeout(r.Context(), holdLimit)
	defer cancel()
	for pause := 5 * time.Millisecond; !serveHere(); pause = min(2*pause, 250*time.Millisecond) {
		if r.Header.Get(forwardedHeader) != "" {
			w.Header().Set(refusedHeader, "true")
			w.WriteHeader(http.StatusMisdirectedRequest)
			return
		}
		holder, err := find(hold)
		if address := holder.Metadata["address"]; err == nil && address != "" && rt.forward(w, r, address) {
			return
		}
		select {
		case <-time.After(pause):
		case <-hold.Done():
			slog.Warn("no owner has taken a request", "path", r.URL.Path, "error", cmp.Or(err, hold.Err()))
			w.Header().Set("Retry-After", "1")
			http.Error(w, "nobody can answer this at the moment", http.StatusServiceUnavailable)
			return
		}
	}
}

// accept asks for the body of a forwarded request. Without it, a handler that closes the body
// unread, or panics, would wait for bytes that the sender holds back.
func accept(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get(forwardedHeader) != "" && r.ContentLength != 0 {
		w.WriteHeader(http.StatusContinue)
	}
}

// forward reports whether it has answered. Otherwise no handler has seen the request, and its body is unread.
func (rt router) forward(w http.ResponseWriter, r *http.Request, address string) (answered bool) {
	body := new(keptBody)
	answered = true
	proxy := httputil.ReverseProxy{
		Transport: rt.transport,
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.URL.Scheme, p.Out.URL.Host = "http", address
			p.SetXForwarded()
			p.Out.Header.Set(forwardedHeader, "true")
			if p.Out.Body != nil { // it is sent only when the receiver accepts, so a retry needs no buffer
				body.reader, p.Out.Body = p.Out.Body, body
				p.Out.Header.Set("Expect", "100-continue")
			}
		},
		ModifyResponse: func(res *http.Response) error {
			if res.Header.Get(refusedHeader) != "" {
				return errRefused
			}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			op, isNet := errors.AsType[*net.OpError](err)
			undelivered := errors.Is(err, errRefused) || isNet && op.Op == "dial"
			answered = !undelivered || body.read.Load()
			if answered {
				slog.Warn("a forwarded request has failed", "path", r.URL.Path, "owner", address, "error", err)
				http.Error(w, "the owner has not answered; the request may have taken effect", http.StatusBadGateway)
			}
		},
	}
	attempt := r.WithContext(r.Context())
	attempt.Body = io.NopCloser(r.Body) // the next attempt needs it open
	proxy.ServeHTTP(withoutContinue{w}, attempt)
	return answered
}

// keptBody notes whether a request's body was touched.
type keptBody struct {
	reader io.Reader
	read   atomic.Bool
}

func (b *keptBody) Read(p []byte) (int, error) {
	b.read.Store(true)
	return b.reader.Read(p)
}

func (*keptBody) Close() error { return nil }

// withoutContinue drops the owner's "100 Continue", for which the client may not have asked.
type withoutContinue struct{ http.ResponseWriter }

func (w withoutContinue) WriteHeader(status int) {
	if status != http.StatusContinue {
		w.ResponseWriter.WriteHeader(status)
	}
}

func (w withoutContinue) Unwrap() http.ResponseWriter { return w.ResponseWriter }
