package embed

import (
	"net/http"

	"github.com/raftlock/raftlock/internal/serve/httpapi"
)

// APIHandler returns a handler that serves locks over HTTP and JSON, for programs in other
// languages. Mount it at /v1/, or elsewhere with http.StripPrefix. [docs/guides/http.md] describes
// the requests.
//
// Its callers need a login or a certificate, as those of [Member.StatusHandler] do. Authorize, Audit
// and the metrics see each request as the gRPC call of the same name. Interceptors in ServerOptions
// do not see it: if they authenticate callers, wrap this handler to do the same. Your server must
// limit its connections, because waiting requests do not count towards the memory limit for open
// calls. The server's WriteTimeout does not interrupt a wait for a lock.
//
// With automatic membership, every instance authorizes the caller and forwards the call, and a lease
// is valid at every instance. With InitialCluster, a non-member also forwards calls, but only those that both
// the caller and the instance are permitted to make. If Authorize is set without a Secret, the
// members attribute such grants to the non-member, and their leases are valid only there.
//
// [docs/guides/http.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/http.md
func (m *Member) APIHandler() http.Handler {
	return &httpapi.Handler{Service: m.api, Gate: m.apiGate, Identify: m.identify, Instance: m.page.instance}
}

// proxyInstance is httpapi.Handler.Instance for an instance that is no member.
func (c *Config) proxyInstance() string {
	if c.Authorize == nil || c.keys != nil { // it has no identity at the members
		return ""
	}
	return c.Name
}
