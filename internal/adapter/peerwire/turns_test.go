package peerwire

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

// pipes is a listener in memory.
type pipes struct {
	conns chan net.Conn
	end   func()
}

func (l pipes) Accept() (net.Conn, error) {
	if conn, ok := <-l.conns; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l pipes) Close() error   { l.end(); return nil }
func (l pipes) Addr() net.Addr { return &net.TCPAddr{} }

type connFrom struct {
	net.Conn
	host byte
}

func (c connFrom) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, c.host)} }

// A stranger's chain of 3 kB makes TLS check 100 signatures, also after its connection is
// closed. Hundreds of such handshakes at a time leave no processor time to the member.
func TestFewHandshakesComputeAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var begun atomic.Int32
		computed := make(chan struct{})
		slow := &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			begun.Add(1)
			<-computed
			return nil, errors.New("refused")
		}}
		conns := make(chan net.Conn)
		few := defaultLimits
		few.accepted = 50
		server, err := newTransport(Config{Listener: pipes{conns, sync.OnceFunc(func() { close(conns) })}, TLS: sourceOf(t, slow)}, few)
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		defer close(computed)
		serve(t, server, echoAll)
		connect := func(host byte) {
			near, far := net.Pipe()
			conns <- connFrom{far, host}
			config := &tls.Config{ServerName: "member", CurvePreferences: []tls.CurveID{tls.X25519}}
			go func() { _ = tls.Client(near, config).Handshake() }() // it is refused
			synctest.Wait()
		}
		for range 2 * few.accepted {
			connect(1)
		}
		if n := begun.Load(); n != 1 {
			t.Fatalf("%d handshakes of one host compute at a time", n)
		}
		if connect(2); begun.Load() != 2 {
			t.Fatal("the handshake of another host has to wait")
		}
		for host := range byte(40) {
			connect(3 + host)
		}
		if n := begun.Load(); n > 32 {
			t.Fatalf("%d handshakes compute at a time", n)
		}
	})
}

// Each host of a flood has one connection, as a member has. But this member has dialled that one's host.
func TestFloodFromManyHostsDoesNotDisplaceAMember(t *testing.T) {
	const places, members = 8, 1
	server := build(Config{MaxUntrusted: func() int { return places }}, defaultLimits)
	defer server.Close()
	connect := func(host byte, accepted bool) *link {
		_, far := net.Pipe()
		server.makeRoom()
		l, err := server.admit(connFrom{far, host}, accepted)
		if err != nil {
			t.Fatal(err)
		}
		if accepted {
			server.findHost(l)
		}
		return l
	}
	connect(members, false)
	member := connect(members, true)
	for host := range byte(2 * places) {
		connect(100+host, true)
	}
	if left := server.mu.strangers; len(left) != places || left[0] != member {
		t.Errorf("%d connections are left, and the oldest is from %s", len(left), left[0].host)
	}
}

// Accept can run far ahead of the handshakes. Until these begin, wrapped connections have no host.
func TestBurstAtAWrappedListenerDoesNotDisplaceAMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const places = 8
		server := build(Config{MaxUntrusted: func() int { return places }}, defaultLimits)
		defer server.Close()
		conns, accepted := make(chan net.Conn, places+1), make(chan *link, places+1)
		for i := range byte(places + 1) {
			_, far := net.Pipe()
			conns <- connFrom{far, min(i, 1)} // the member, then the flood of another host
		}
		close(conns)
		go func() {
			defer close(accepted)
			listener := linkListener{pipes{conns: conns}, server}
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				accepted <- conn.(*link)
			}
		}()
		var links []*link
		for l := range accepted {
			synctest.Wait()
			l.findHost()
			links = append(links, l)
		}
		if member, flood := links[0], links[1]; member.isClosed() || !flood.isClosed() {
			t.Errorf("the member is displaced: %v; the oldest of the flood: %v", member.isClosed(), flood.isClosed())
		}
	})
}

// Closing the TLS of a host's listener waits for a stranger that does not read: for 5 s, or
// without end if it has asked for new keys. Accept closes strangers, so no member would get in.
func TestClosingALinkSkipsTheTLSOfTheListener(t *testing.T) {
	for name, wrap := range map[string]func(net.Conn) net.Conn{
		"TLS":         func(c net.Conn) net.Conn { return c },
		"wrapped TLS": func(c net.Conn) net.Conn { return struct{ net.Conn }{c} },
	} {
		synctest.Test(t, func(t *testing.T) {
			server := build(Config{}, defaultLimits)
			defer server.Close()
			config := certtest.NewCA(t, "test CA").Mutual(t, "member")
			config.ClientAuth, config.SessionTicketsDisabled = tls.NoClientCert, true
			near, far := net.Pipe()
			defer near.Close()
			stranger, err := server.admit(wrap(tls.Server(far, config)), true)
			if err != nil {
				t.Fatal(err)
			}
			go func() { _, _ = tls.Client(near, &tls.Config{InsecureSkipVerify: true}).Write([]byte{1}) }()
			if _, err := stranger.Read(make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			stranger.hangUp()
			if waited := time.Since(began); waited > 100*time.Millisecond {
				t.Errorf("%s: closing has waited %v for the stranger", name, waited)
			}
		})
	}
}
