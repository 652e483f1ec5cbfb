package peerwire

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/base/sockerr"
)

type dialFunc = func(context.Context, string) (net.Conn, error)

// alpn is what both ends must agree on inside TLS.
const alpn = "h2"

// maxDialError is how many characters of a failed dial's cause are kept. The cause can repeat
// what a stranger at the address has sent.
const maxDialError = 1000

// Dial connects, encrypts, and opens the stream; it returns when the acceptor
// has answered. The connection is made here and not by gRPC, which would wrap
// the cause of a failure in text, and wait and try again on its own.
// The caller closes the stream, also after an error of it.
func (t *Transport) Dial(ctx context.Context, addr string) (raftlock.PeerStream, error) {
	return t.DialAs(ctx, addr, addr)
}

// DialAs is Dial for one of the addresses behind endpoint. The certificate must fit endpoint.
func (t *Transport) DialAs(ctx context.Context, addr, endpoint string) (raftlock.PeerStream, error) {
	if err := t.enter(); err != nil {
		return nil, fmt.Errorf("peerwire: dial %s: %w", addr, err)
	}
	defer t.work.Done()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(t.ctx, func() { cancel(errClosed) })()

	link, err := t.connect(ctx, addr, endpoint)
	if err == nil {
		var opened *stream
		if opened, err = t.open(ctx, link, addr); err == nil {
			return opened, nil
		}
		link.hangUp()
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if len(err.Error()) > maxDialError {
		err = fmt.Errorf("%.*v", maxDialError, err) // not %w, which would keep all of it
	}
	return nil, fmt.Errorf("peerwire: dial %s: %w", addr, err)
}

// connect resolves addr and makes the connection, TLS included.
func (t *Transport) connect(ctx context.Context, addr, endpoint string) (*link, error) {
	dialer := net.Dialer{KeepAliveConfig: tcpKeepAlive}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if errors.Is(err, os.ErrDeadlineExceeded) { // the socket has noticed the deadline before ctx
		return nil, context.DeadlineExceeded
	} else if err != nil {
		return nil, err
	}
	link, err := t.admit(conn, false)
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	if t.tls == nil {
		return link, nil
	}
	if err := link.encrypt(ctx, dialConfig(t.tls.Config(), endpoint)); err != nil {
		link.hangUp()
		return nil, t.tls.Explain(err)
	}
	return link, nil
}

// BadAddress tells Node.AddMember why it must refuse an address; "" if it need not.
// The port must be digits. What other texts mean depends on each member's resolver.
func BadAddress(addr string) string {
	host, port, _ := net.SplitHostPort(addr) // empty after an error
	if number, err := strconv.ParseUint(port, 10, 16); err != nil || number == 0 {
		return "must be host:port, with a port from 1 to 65535"
	}
	if _, err := netip.ParseAddr(host); err != nil && host != "" && !isHostName(host) { // "" is this machine
		return "must have an IP address or a host name before its port"
	}
	return ""
}

// isHostName reports whether a text has the form of a name in DNS. Like Go's resolver, it
// allows underscores. Digits and dots alone are a mistyped IP address.
func isHostName(host string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"
	host = strings.TrimSuffix(host, ".")
	for label := range strings.SplitSeq(host, ".") {
		if label == "" || len(label) > 63 || strings.Trim(label, allowed) != "" {
			return false
		}
	}
	return len(host) <= 253 && strings.Trim(host, "0123456789.") != ""
}

// dialConfig is the transport's TLS config with the address' host as the name
// that the acceptor must prove, unless one is set.
func dialConfig(config *tls.Config, addr string) *tls.Config {
	config = config.Clone()
	if host, _, err := net.SplitHostPort(addr); err == nil && config.ServerName == "" {
		config.ServerName = host
	}
	// Members can share a ServerName. A session of one would show its certificate at another.
	config.ClientSessionCache = nil
	config.NextProtos = []string{alpn, peerMark} // the acceptor could prefer any other
	return config
}

// encrypt shakes hands over the fresh link, and waits until the acceptor talks
// inside TLS. In TLS 1.3 the handshake is over for the dialler before the
// acceptor has seen its certificate; whoever writes on at once may lose the
// alert that says what is wrong with it to a reset connection.
func (l *link) encrypt(ctx context.Context, config *tls.Config) error {
	conn := tls.Client(l.tcp, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		return fmt.Errorf("TLS handshake: %w", err)
	}
	state := conn.ConnectionState()
	if state.NegotiatedProtocol != alpn {
		return errors.New("TLS handshake: the peer does not support HTTP/2")
	}
	defer context.AfterFunc(ctx, l.hangUp)()
	first := make([]byte, 1)
	if _, err := conn.Read(first); err != nil {
		return fmt.Errorf("after the TLS handshake: %w", err)
	}
	l.Conn, l.secured = &peeked{conn, first}, &state
	return nil
}

// peeked is a connection of which some was read already.
type peeked struct {
	net.Conn
	first []byte
}

func (p *peeked) Read(to []byte) (int, error) {
	if len(p.first) > 0 {
		n := copy(to, p.first)
		p.first = p.first[n:]
		return n, nil
	}
	return p.Conn.Read(to)
}

// open opens the stream on a connection, and waits for the acceptor.
func (t *Transport) open(ctx context.Context, link *link, addr string) (*stream, error) {
	client, err := grpc.NewClient("passthrough:///peer", dialOptions(handOver(link), addr)...)
	if err != nil {
		return nil, err
	}
	// Not under ctx, which bounds only this call.
	life, end := context.WithCancel(t.ctx)
	t.work.Go(func() {
		<-life.Done()
		_ = link.Close() // first, or closing the client waits for what is unsent
		_ = client.Close()
	})
	keep := context.AfterFunc(ctx, end)

	call, err := client.NewStream(life, &framesDesc, fullMethod)
	if err == nil {
		err = awaitHeader(call)
	}
	if err != nil {
		err = t.refusal(err, link)
	}
	if !keep() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		end()
		return nil, err
	}
	link.expireIfSilent(diallerPingAfter + diallerPingAnswer)
	s := &stream{call: call, link: link, peer: addr, cancel: end, trust: func() {}}
	if link.secured != nil {
		s.speaksFor = func(name, addr string) error { return t.speaksFor(link.secured, name, addr) }
	}
	return s, nil
}

// awaitHeader waits for the acceptor's word that the stream is up.
func awaitHeader(call grpc.ClientStream) error {
	header, err := call.Header()
	if err != nil || header != nil {
		return err
	}
	// No header means that the call has ended; only receiving tells why.
	var frame []byte
	if err := call.RecvMsg(&frame); err != nil {
		return err
	}
	return errEnded
}

// refusal explains why the acceptor did not take the stream.
func (t *Transport) refusal(err error, link *link) error {
	otherService := status.Code(err) == codes.Unimplemented
	if err = explain(err, link); otherService {
		err = fmt.Errorf("%v; check that the address is the member's peer port, not its client port", err) // not %w: logs show only the innermost error
	} else if why := link.why(); t.tls == nil && hasHungUp(why) {
		err = fmt.Errorf("the peer closed the connection (does it expect TLS?); %v", certs.ErrOneSided)
	}
	return fmt.Errorf("open the stream: %w", err)
}

// hasHungUp reports whether the peer has closed the connection. A read or a write may notice that first.
func hasHungUp(err error) bool {
	return errors.Is(err, io.EOF) || sockerr.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// handOver is a dialer for a single use.
func handOver(link *link) dialFunc {
	var used atomic.Bool
	return func(context.Context, string) (net.Conn, error) {
		if used.Swap(true) {
			return nil, errors.New("the connection is broken")
		}
		return &wholeFrames{Conn: link, preface: prefaceBytes}, nil
	}
}
