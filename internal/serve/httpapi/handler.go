package httpapi

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/raftlock/raftlock/internal/call/admission"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/pb"
)

// transferLimit is how long a caller may take to send a body, or to read an answer.
const transferLimit = 10 * time.Second

// Handler serves the API. Requests may run concurrently.
type Handler struct {
	Service *lockservice.Service
	// Gate admits the acquires. All handlers of a service should share it.
	Gate *admission.Gate
	// Identify returns the sender's address and certificate. An error refuses the request.
	Identify func(http.ResponseWriter, *http.Request) (guard.Call, error)
	// Instance is set if the members file this handler's grants under the identity of its
	// instance. Its leases then work only here, and those of other handlers do not.
	Instance string
}

// request is one HTTP request on its way through the service.
type request struct {
	*Handler
	w       http.ResponseWriter
	r       *http.Request
	ctx     context.Context
	call    lockservice.Call
	arrived time.Time
	wait    time.Duration // that an acquire has asked for
}

type route struct {
	method, rpc string
	serve       func(*request) *problem // it has answered if it returns nil
}

func (r route) methods() []string {
	if r.method == http.MethodGet {
		return []string{http.MethodGet, http.MethodHead} // net/http drops the body
	}
	return []string{r.method}
}

var routes = map[string]route{
	"/v1/acquire": {http.MethodPost, pb.RaftLock_Acquire_FullMethodName, (*request).acquire},
	"/v1/renew":   {http.MethodPost, pb.RaftLock_Renew_FullMethodName, (*request).renew},
	"/v1/release": {http.MethodPost, pb.RaftLock_Release_FullMethodName, (*request).release},
	"/v1/locks":   {http.MethodGet, pb.RaftLock_GetLocks_FullMethodName, (*request).locks},
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q := &request{Handler: h, w: w, r: r, arrived: h.Service.Now()}
	p := q.serve()
	if p == nil {
		return
	}
	if p.Status == http.StatusTooManyRequests || p.Status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	p.Title = http.StatusText(p.Status)
	q.write(p.Status, "application/problem+json", encode(p))
}

func (q *request) serve() *problem {
	who, err := q.Identify(q.w, q.r)
	route, found := routes[q.r.URL.Path]
	switch {
	case err != nil:
		return forbidden(err.Error())
	case !found:
		return invalid("the paths are /v1/acquire, /v1/renew, /v1/release and /v1/locks").with(http.StatusNotFound)
	case !slices.Contains(route.methods(), q.r.Method):
		q.w.Header().Set("Allow", strings.Join(route.methods(), ", "))
		return invalid("use %s", route.method).with(http.StatusMethodNotAllowed)
	case q.r.Header["Origin"] != nil:
		// Browsers send it with every POST. Even the own origin may be a foreign name for this address.
		return forbidden("web pages may not use this API: the request has an Origin header")
	}
	q.call.Call = who
	q.call.Method = route.rpc
	// Package connlimit finds the connection by this address.
	local, _ := q.r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	q.ctx = peer.NewContext(q.r.Context(), &peer.Peer{LocalAddr: local})
	return route.serve(q)
}

// do makes the request's call.
func (q *request) do(run func(context.Context, guard.Client) error) *problem {
	// The server's WriteTimeout must not end a wait. Not every ResponseWriter has deadlines.
	_ = http.NewResponseController(q.w).SetWriteDeadline(time.Time{})
	ctx, stop := q.withDeadline()
	refused := q.Service.Do(ctx, q.call, run)
	p := problemOf(refused)
	if stuck := stop(); stuck && p != nil && p.Status >= http.StatusInternalServerError {
		p.Status, p.Code = http.StatusServiceUnavailable, pb.ErrorCode_UNAVAILABLE.String()
		p.Detail = whyLate(refused)
	}
	return p
}

// reject counts a request that cannot be made as a call. An unknown caller is not told what is wrong.
func (q *request) reject(p *problem) *problem {
	if refused := q.Service.CountBroken(q.ctx, q.call.Call); refused != nil {
		return problemOf(refused)
	}
	return p
}

func (q *request) answer(body []byte) *problem {
	q.write(http.StatusOK, "application/json", body)
	return nil
}

func (q *request) write(status int, contentType string, body []byte) {
	_ = http.NewResponseController(q.w).SetWriteDeadline(time.Now().Add(transferLimit)) // as in do
	header := q.w.Header()
	header.Set("Content-Type", contentType)
	header.Set("Cache-Control", "no-store")
	header.Set("X-Content-Type-Options", "nosniff")
	q.w.WriteHeader(status)
	_, _ = q.w.Write(body) // it fails when the caller is gone
}

func encode(answer any) []byte {
	body, _ := json.Marshal(answer) // the answers have only texts, integers and truth values
	return append(body, '\n')
}
