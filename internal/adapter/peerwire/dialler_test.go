package peerwire

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/url"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/base/sockerr"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

// refused dials and checks that the error names the address and says why.
func refused(t *testing.T, from *Transport, addr string, words ...string) error {
	t.Helper()
	s, err := dial(t, from, addr)
	if err == nil {
		_ = s.Close()
		t.Fatal("the stream is taken")
	}
	if errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("nothing but the context ended it: %v", err)
	}
	for _, word := range append(words, addr) {
		if !strings.Contains(err.Error(), word) {
			t.Errorf("%q does not say %q", err, word)
		}
	}
	return err
}

func TestDialRefused(t *testing.T) {
	gone, addr := open(t, "", Config{}, defaultLimits)
	if err := gone.Close(); err != nil {
		t.Fatal(err)
	}
	client, _ := open(t, "", Config{}, defaultLimits)
	if err := refused(t, client, addr); !sockerr.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("%v, want ECONNREFUSED", err)
	}
}

func TestDialResolves(t *testing.T) {
	server, addr := open(t, "", Config{}, defaultLimits)
	serve(t, server, echoAll)
	client, _ := open(t, "", Config{}, defaultLimits)
	_, port, _ := net.SplitHostPort(addr)
	echoes(t, client, net.JoinHostPort("localhost", port))
	for _, addr := range []string{"", "no-port", "127.0.0.1:no-number"} {
		refused(t, client, addr)
	}
}

// mute listens, completes TCP connections, and says nothing.
func mute(t *testing.T) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	return listener.Addr().String()
}

// The socket has the context's deadline too, and may notice it first.
func TestDialThatRunsOutAtOnce(t *testing.T) {
	addr := mute(t)
	client, _ := open(t, "", Config{}, defaultLimits)
	for i := range 100 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i)*2*time.Microsecond)
		_, err := client.Dial(ctx, addr)
		if cancel(); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("%v, want the context's end", err)
		}
	}
}

func TestDialMuteAcceptor(t *testing.T) {
	for name, config := range map[string]*tls.Config{"plain": nil, "tls": certtest.NewCA(t, "test CA").OneSided(t, "member")} {
		t.Run(name, func(t *testing.T) {
			addr := mute(t)
			client, _ := open(t, "", Config{TLS: sourceOf(t, config)}, defaultLimits)
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
			defer cancel()
			since := time.Now()
			if _, err := client.Dial(ctx, addr); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%v, want the context's end", err)
			}
			// gRPC itself gives up after 20 s.
			if took := time.Since(since); took > 10*time.Second {
				t.Errorf("the context's end is noticed after %v", took)
			}

			dialled := make(chan error, 1)
			go func() {
				_, err := client.Dial(context.Background(), addr)
				dialled <- err
			}()
			waitUntil(t, "the dial has its connection", func() bool { return connections(client) > 0 })
			if err := client.Close(); err != nil {
				t.Error(err)
			}
			if err := take(t, "Dial to end with its transport", dialled); !errors.Is(err, net.ErrClosed) {
				t.Errorf("%v, want net.ErrClosed", err)
			}
		})
	}
}

func TestTLS(t *testing.T) {
	ours, theirs := certtest.NewCA(t, "test CA"), certtest.NewCA(t, "test CA")
	stranger := ours.Mutual(t, "member")
	stranger.Certificates = theirs.Mutual(t, "member").Certificates
	distrustful := ours.Mutual(t, "member")
	distrustful.RootCAs = theirs.Pool()
	named := ours.Mutual(t, "member")
	named.ServerName = "elsewhere.example"
	for _, c := range []struct {
		name           string
		server, client *tls.Config
		words          []string // none: the stream is taken
	}{
		{"one-sided", ours.OneSided(t, "member"), &tls.Config{RootCAs: ours.Pool()}, nil},
		{"mutual", ours.Mutual(t, "member"), ours.Mutual(t, "member"), nil},
		{"acceptor of another authority", ours.OneSided(t, "member"), distrustful, []string{"TLS handshake", "unknown authority"}},
		{"acceptor with another name", ours.Mutual(t, "member"), named, []string{"TLS handshake", "elsewhere.example"}},
		{"dialler of another authority", ours.Mutual(t, "member"), stranger, []string{"remote error", "unknown certificate authority"}},
		{"dialler without certificate", ours.Mutual(t, "member"), &tls.Config{RootCAs: ours.Pool()}, []string{"remote error", "certificate required"}},
		{"plain dialler", ours.Mutual(t, "member"), nil, []string{"does it expect TLS?"}},
		{"plain acceptor", nil, ours.Mutual(t, "member"), []string{"TLS handshake", "does not look like a TLS handshake"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			server, addr := open(t, "", Config{TLS: sourceOf(t, c.server)}, defaultLimits)
			serve(t, server, echoAll)
			client, _ := open(t, "", Config{TLS: sourceOf(t, c.client)}, defaultLimits)
			if c.words == nil {
				echoes(t, client, addr)
				return
			}
			t.Log(refused(t, client, addr, c.words...))
		})
	}
}

func TestDialAsChecksTheEndpoint(t *testing.T) {
	ca := certtest.NewCA(t, "test CA")
	server, addr := open(t, "", Config{TLS: sourceOf(t, ca.Mutual(t, "member"))}, defaultLimits)
	serve(t, server, echoAll)
	client, _ := open(t, "", Config{TLS: sourceOf(t, ca.Mutual(t, "member"))}, defaultLimits)
	_, err := client.DialAs(t.Context(), addr, "elsewhere.example:1")
	if wrong, ok := errors.AsType[x509.HostnameError](err); !ok || wrong.Host != "elsewhere.example" {
		t.Errorf("%v, want a refusal of the endpoint's name", err)
	}
}

func TestTLSErrorIsWrapped(t *testing.T) {
	server, addr := open(t, "", Config{TLS: sourceOf(t, certtest.NewCA(t, "test CA").OneSided(t, "member"))}, defaultLimits)
	serve(t, server, echoAll)
	client, _ := open(t, "", Config{TLS: sourceOf(t, certtest.NewCA(t, "test CA").OneSided(t, "member"))}, defaultLimits)
	var unknown x509.UnknownAuthorityError
	if err := refused(t, client, addr); !errors.As(err, &unknown) {
		t.Errorf("%v, want an x509.UnknownAuthorityError", err)
	}
}

// The config is not changed by using it: the next address has another name.
func TestTLSConfigIsCloned(t *testing.T) {
	config := certtest.NewCA(t, "test CA").Mutual(t, "member")
	server, addr := open(t, "", Config{TLS: sourceOf(t, config)}, defaultLimits)
	serve(t, server, echoAll)
	echoes(t, server, addr)
	for _, used := range []*tls.Config{config, server.tls.Config()} {
		if used.ServerName != "" || used.NextProtos != nil {
			t.Errorf("ServerName %q, NextProtos %v", used.ServerName, used.NextProtos)
		}
	}
}

// What an older or a foreign gRPC server says is passed on.
func TestDialForeignServer(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	t.Cleanup(func() {
		server.Stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	client, _ := open(t, "", Config{}, defaultLimits)
	refused(t, client, listener.Addr().String(), "unknown service raftlock.Peer1")
}

// A peer that ends the stream at once took it: the end shows on the stream.
func TestDialAcceptReturnsAtOnce(t *testing.T) {
	server, addr := open(t, "", Config{}, defaultLimits)
	serve(t, server, func(raftlock.PeerStream) {})
	client, _ := open(t, "", Config{}, defaultLimits)
	s, err := dial(t, client, addr)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Recv(); !errors.Is(err, errEnded) {
		t.Errorf("%v, want %v", err, errEnded)
	}
}

// A dialler is held against the host that it must prove when it is dialled.
func TestSpeaksFor(t *testing.T) {
	ca := certtest.NewCA(t, "test CA")
	named := ca.Mutual(t, "member")
	named.ServerName = "127.0.0.1"
	both := ca.Certificate(t, certtest.Leaf{Name: "member"})
	onlyClients := ca.Certificate(t, certtest.Leaf{Name: "member", ClientOnly: true})
	for name, c := range map[string]struct {
		server     *tls.Config
		check      Check
		shown      tls.Certificate
		name, addr string
		good       bool
	}{
		"its own host":                   {ca.Mutual(t, "member"), CheckHost, both, "n1", "127.0.0.1:7101", true},
		"another host":                   {ca.Mutual(t, "member"), CheckHost, both, "n1", "10.0.0.2:7101", false},
		"a host that it does not say":    {ca.Mutual(t, "member"), CheckHost, both, "n1", "", false},
		"its own host, as a client":      {ca.Mutual(t, "member"), CheckHost, onlyClients, "n1", "127.0.0.1:7101", false},
		"one name for all":               {named, CheckHost, both, "n1", "10.0.0.2:7101", true},
		"its own name":                   {ca.Mutual(t, "member"), CheckName, both, "member", "127.0.0.1:7101", true},
		"another name":                   {ca.Mutual(t, "member"), CheckName, both, "n1", "127.0.0.1:7101", false},
		"its own name at another host":   {ca.Mutual(t, "member"), CheckName, both, "member", "10.0.0.2:7101", false},
		"certificates are not asked for": {ca.OneSided(t, "member"), CheckHost, both, "n1", "127.0.0.1:7101", false},
		"the check is off":               {ca.OneSided(t, "member"), CheckNothing, both, "n1", "10.0.0.2:7101", true},
		"no TLS":                         {nil, CheckHost, both, "n1", "10.0.0.2:7101", true},
	} {
		t.Run(name, func(t *testing.T) {
			server, addr := open(t, "", Config{TLS: sourceOf(t, c.server), Check: c.check}, defaultLimits)
			said := make(chan error, 1)
			serve(t, server, func(s raftlock.PeerStream) { said <- s.(*stream).SpeaksFor(c.name, c.addr) })
			config := Config{}
			if c.server != nil {
				own := ca.Mutual(t, "member")
				own.Certificates = []tls.Certificate{c.shown}
				config.TLS = sourceOf(t, own)
			}
			client, _ := open(t, "", config, defaultLimits)
			if _, err := dial(t, client, addr); err != nil {
				t.Fatal(err)
			}
			if err := take(t, "the acceptor's judgement", said); (err == nil) != c.good {
				t.Errorf("%v", err)
			}
		})
	}
}

func TestOnlyATrustedPeerMaySendMuch(t *testing.T) {
	for _, trusted := range []bool{false, true} {
		server, addr := open(t, "", Config{UntrustedBytes: 64 << 10}, defaultLimits)
		received := make(chan error, 1)
		serve(t, server, func(s raftlock.PeerStream) {
			if trusted {
				s.(*stream).Trust()
			}
			_ = s.Send(nil) // the dialler waits for it
			_, err := s.Recv()
			received <- err
		})
		client, _ := open(t, "", Config{}, defaultLimits)
		s, err := dial(t, client, addr)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = s.Recv()
		_ = s.Send(make([]byte, 1<<20)) // the acceptor's error tells
		if err := take(t, "the frame", received); (err == nil) != trusted {
			t.Errorf("trusted %t: %v", trusted, err)
		}
	}
}

// The host may use the same TLS configuration for its web server.
func TestOtherProtocolsAreNotOffered(t *testing.T) {
	config := certtest.NewCA(t, "test CA").Mutual(t, "member")
	config.NextProtos = []string{"http/1.1"}
	server, addr := open(t, "", Config{TLS: sourceOf(t, config)}, defaultLimits)
	serve(t, server, echoAll)
	echoes(t, server, addr)
}

func TestBadAddressRefusesHostsThatCannotExist(t *testing.T) {
	label := strings.Repeat("a", 63)
	for bad, hosts := range map[bool][]string{
		false: {"", "10.0.0.1", "::1", "fe80::1%eth0", "n1", "N-1.example.com.", "app_db_1", "1.example", "3f2a", label + ".com"},
		true:  {" n1", "n 1", "n1\n", "a..b", ".", ".a", "a/b", "n2=host", "*.example", "10.0.0.256", "10.0.1", "::g", label + "a", strings.Repeat(label+".", 4)},
	} {
		for _, host := range hosts {
			if why := BadAddress(net.JoinHostPort(host, "7101")); (why != "") != bad {
				t.Errorf("host %q: the refusal is %q", host, why)
			}
		}
	}
}

// A stranger listens at the address of a member that is down. The error of TLS repeats
// what is wrong in its certificate, and each member logs that error once a second.
func TestStrangerCannotMakeADialErrorLong(t *testing.T) {
	ca := certtest.NewCA(t, "test CA")
	shown := certtest.NewCA(t, "its own CA").Certificate(t, certtest.Leaf{Name: "stranger"})
	key := shown.PrivateKey.(crypto.Signer)
	broken := &x509.Certificate{URIs: []*url.URL{{Opaque: strings.Repeat("\x01", 100_000)}}}
	var err error
	if shown.Certificate[0], err = x509.CreateCertificate(rand.Reader, broken, broken, key.Public(), key); err != nil {
		t.Fatal(err)
	}
	stranger, addr := open(t, "", Config{TLS: sourceOf(t, &tls.Config{Certificates: []tls.Certificate{shown}})}, defaultLimits)
	serve(t, stranger, echoAll)
	member, _ := open(t, "", Config{TLS: sourceOf(t, ca.Mutual(t, "member"))}, defaultLimits)
	for err := refused(t, member, addr, "TLS handshake"); err != nil; err = errors.Unwrap(err) { // the log has the innermost
		if n := len(err.Error()); n > 4<<10 {
			t.Fatalf("the error has %d bytes: %.200v", n, err)
		}
	}
}
