package embed

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/internal/serve/ownport"
	"github.com/raftlock/raftlock/internal/serve/statuspage"
)

// page is what a member needs to show itself over HTTP.
type page struct {
	insecure bool
	gate     *guard.Gate
	locks    backend.Backend
	release  bool // see Config.PageRelease
	once     sync.Once
	handler  http.Handler // made by StatusHandler, so that other programs do not link it
	instance string       // see httpapi.Handler
}

func (m *Member) openPage(cfg *Config, gate *guard.Gate) {
	m.page = page{insecure: cfg.Insecure, gate: gate, locks: m.core.Backend(), release: cfg.PageRelease}
	if !m.core.listens() {
		m.page.instance = cfg.proxyInstance()
	}
}

// StatusHandler returns a handler for the live status page, which shows members, locks, holders and
// queues. Mount it at any path. With ?format=json it responds with JSON. It is read-only unless
// Config.PageRelease is set.
//
// A caller needs your login (see [BehindLogin]) or a client certificate, or it gets status 403. That
// also holds on the same machine, because a local caller may be a reverse proxy. Config.Insecure admits
// callers with neither. If clients must use TLS or present a certificate, so must the page's callers
// without a login; see [Member.StatusTLS]. If the member has no TLS, any certificate counts that your
// server has verified. If ClientTLS.GetConfigForClient is set, your server
// must have verified a client certificate. Authorize determines what a caller can see. The caller's
// address is taken from Request.RemoteAddr, which a client on a Unix socket can choose freely.
//
// A caller that exceeds its rate limit gets status 429. A member serves up to 32 viewers at a time.
// One identity may have up to 16 viewers, and fewer while others are connected: it gets half of
// the slots that they leave. Forced releases
// have separate limits of the same size.
//
// If your server uses HTTP/2, set HTTP2.WriteByteTimeout. Otherwise a request blocks forever if its
// viewer stops reading, and the handler can reclaim the slots of only 96 such requests.
func (m *Member) StatusHandler() http.Handler {
	m.page.once.Do(func() {
		m.page.handler = statuspage.New(statuspage.Config{
			ClientOf:     func(w http.ResponseWriter, r *http.Request) (overview.Source, error) { return m.clientOf(w, r) },
			BehindLogin:  func(r *http.Request) bool { return r.Context().Value(loginKey{}) != nil },
			AllowRelease: m.page.release, Done: m.Done(),
		})
	})
	return m.page.handler
}

// ProtectMetrics wraps your metrics handler with the access checks of [Member.StatusHandler]. The
// metrics cover all locks, so if Authorize is set, the caller needs [access.Look] for all locks, or
// [access.Administer]. If the caller loses that permission, the request's context is cancelled with
// the cause client.ErrPermissionDenied.
func (m *Member) ProtectMetrics(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller, err := m.clientOf(w, r)
		if err != nil {
			statuspage.Refuse(w, err)
			return
		}
		ctx, stop, err := caller.WhileMaySeeCounts(r.Context())
		if err != nil {
			statuspage.Refuse(w, err)
			return
		}
		defer stop()
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// StatusTLS returns the TLS configuration of the client port, for an HTTP/1.1 server that serves
// StatusHandler or APIHandler. The configuration picks up renewed certificate files. StatusTLS
// returns nil if clients do not use TLS.
//
// Your server performs the handshakes, so the client port's limits do not apply. A hostile
// handshake can cost over 100 ms of CPU time, and a flood of them can starve the member. Do not
// expose the port to untrusted networks, or limit the connections per host.
func (m *Member) StatusTLS() *tls.Config {
	if m.certs.client == nil {
		return nil
	}
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		config := m.certs.client.Config()
		if config.GetConfigForClient != nil {
			if special, err := config.GetConfigForClient(hello); special != nil || err != nil {
				return special, err
			}
		}
		config = config.Clone()
		config.NextProtos = []string{"http/1.1"}
		return config, nil
	}}
}

// clientOf returns a client with the permissions of a request's sender.
func (m *Member) clientOf(w http.ResponseWriter, r *http.Request) (guard.Remote, error) {
	who, err := m.identify(w, r)
	if err != nil {
		return guard.Remote{}, err
	}
	return guard.NewRemote(r.Context(), m.page.gate, m.page.locks, who)
}

// identify returns a request's sender, if the host's login or the rules of the client port accept it.
// Its address proves nothing, because a proxy's requests come from the same machine.
func (m *Member) identify(w http.ResponseWriter, r *http.Request) (who guard.Call, err error) {
	who.From = r.RemoteAddr
	var isKnown bool
	switch host, behindLogin := r.Context().Value(loginKey{}).(login); {
	case behindLogin:
		who.User, err = host.user()
		isKnown = true
	case m.certs.client != nil:
		rules := m.certs.client.Recent()
		who.Certificate, err = verifyClient(rules, r.TLS, w.Header(), &m.certs.verified)
		m.certs.callers.Refused(who.From, err, time.Now())
		isKnown = err == nil && rules.ClientAuth != tls.NoClientCert && len(r.TLS.PeerCertificates) > 0 // a callback may have checked it
	default:
		who.SetTLS(r.TLS) // as on a gRPC server of the host
	}
	if isAnonymous := !isKnown && who.Certificate == nil; err == nil && isAnonymous && !m.page.insecure {
		err = ownport.AdmitAnonymous(r)
	}
	return who, err
}

// verifyClient checks a connection by the rules of the client port. The host's HTTP server
// may trust other CAs, or ask for no certificate. It returns the verified certificate, if any.
func verifyClient(rules *tls.Config, state *tls.ConnectionState, answer http.Header, verified *recentChains) (*x509.Certificate, error) {
	if state == nil {
		return nil, errors.New("this member's clients must use TLS: use https with a client certificate, or serve this handler with embed.BehindLogin")
	}
	shown := state.PeerCertificates
	required := rules.ClientAuth == tls.RequireAnyClientCert || rules.ClientAuth == tls.RequireAndVerifyClientCert
	// What GetConfigForClient would require is not known here, so the strictest is assumed.
	if required && len(shown) == 0 || rules.GetConfigForClient != nil && len(state.VerifiedChains) == 0 {
		return nil, errors.New("this member's clients must show a certificate")
	}
	checked := *state
	if len(shown) > 0 && rules.ClientAuth >= tls.VerifyClientCertIfGiven {
		var err error
		checked.VerifiedChains, err = verified.of(shownLeaf{state, shown[0]}, rules, func() (chains, error) { return verifyChains(rules, state, answer) })
		if err != nil {
			return nil, fmt.Errorf("this member does not accept the certificate: %w", err)
		}
	} else if rules.GetConfigForClient == nil {
		checked.VerifiedChains = nil
	}
	if err := verifyByCallbacks(rules, checked); err != nil {
		return nil, fmt.Errorf("this member does not accept the certificate: %w", err)
	}
	var who guard.Call
	who.SetTLS(&checked)
	return who.Certificate, nil
}

// verifyChains makes the answer end the connection if a later request would have to check junk again.
// That is so if the handshake is out of date, or has verified nothing of a chain with spare certificates.
func verifyChains(rules *tls.Config, state *tls.ConnectionState, answer http.Header) (chains, error) {
	// What the handshake has verified comes first. The rest may be junk that takes 100 ms to check.
	shown := state.PeerCertificates
	found, err := chainsOf(shown[0], withoutCopies(slices.Concat(state.VerifiedChains...)), rules)
	if err != nil {
		found, err = chainsOf(shown[0], shown[1:], rules)
		if len(state.VerifiedChains) > 0 || err != nil || len(shown) > len(found[0]) {
			answer.Set("Connection", "close")
		}
	}
	return found, err
}

// withoutCopies keeps one certificate for each signed content. Anybody can make valid copies
// of a certificate that differ in their other bytes, and each copy would be checked.
func withoutCopies(all []*x509.Certificate) (distinct []*x509.Certificate) {
	seen := map[string]bool{}
	for _, cert := range all {
		if !seen[string(cert.RawTBSCertificate)] {
			seen[string(cert.RawTBSCertificate)] = true
			distinct = append(distinct, cert)
		}
	}
	return distinct
}

// chainsOf returns the chains from a client's certificate to the roots, through some of via.
func chainsOf(leaf *x509.Certificate, via []*x509.Certificate, rules *tls.Config) (chains, error) {
	options := x509.VerifyOptions{Roots: rules.ClientCAs, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	options.CurrentTime = timeOf(rules)
	for _, cert := range via {
		options.Intermediates.AddCert(cert)
	}
	return leaf.Verify(options)
}

func verifyByCallbacks(rules *tls.Config, state tls.ConnectionState) error {
	mayAsk := rules.ClientAuth != tls.NoClientCert || rules.GetConfigForClient != nil
	if mayAsk && rules.VerifyPeerCertificate != nil { // otherwise TLS calls it only for a server's certificate
		var raw [][]byte
		for _, cert := range state.PeerCertificates {
			raw = append(raw, cert.Raw)
		}
		if err := rules.VerifyPeerCertificate(raw, state.VerifiedChains); err != nil {
			return err
		}
	}
	if rules.VerifyConnection != nil {
		return rules.VerifyConnection(state)
	}
	return nil
}
