package peerwire

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

// twoHosts is a listener at which all connections but the first come from another host.
type twoHosts struct {
	net.Listener
	later bool
}

func (l *twoHosts) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil && l.later {
		conn = farConn{conn}
	}
	l.later = true
	return conn, err
}

type farConn struct{ net.Conn }

func (farConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)} }

// A member needs some round trips until it is trusted. A stranger opens more connections
// in that time than the port takes.
func TestFloodDoesNotDisplaceAHandshake(t *testing.T) {
	few := defaultLimits
	few.accepted, few.opening = 20, patience
	for _, flood := range []string{"silent, from the member's host", "talking, from another host"} {
		t.Run(flood, func(t *testing.T) {
			silent := flood == "silent, from the member's host"
			server, addr := open(t, "", Config{UntrustedBytes: 1 << 10}, few)
			if !silent {
				server.listener = &twoHosts{Listener: server.listener}
			}
			serve(t, server, echoAll)
			client, _ := open(t, "", Config{}, defaultLimits)
			member, err := dial(t, client, addr)
			if err != nil {
				t.Fatal(err)
			}
			if silent {
				floodSilently(t, addr, 2*few.accepted)
			} else {
				floodWithStreams(t, client, addr, 2*few.accepted)
			}
			if err = member.Send([]byte("hello")); err == nil {
				_, err = member.Recv()
			}
			if err != nil {
				t.Errorf("the member was displaced: %v", err)
			}
		})
	}
}

// floodSilently returns when the acceptor has closed the first of its connections.
func floodSilently(t *testing.T, addr string, connections int) {
	t.Helper()
	flood := make([]net.Conn, connections)
	for i := range flood {
		var err error
		if flood[i], err = net.Dial("tcp", addr); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = flood[i].Close() })
	}
	_, _ = io.Copy(io.Discard, flood[0]) // a reset is an end, too
}

func floodWithStreams(t *testing.T, from *Transport, addr string, streams int) {
	t.Helper()
	for range streams {
		if _, err := dial(t, from, addr); err != nil {
			t.Fatal(err)
		}
	}
}

// The flood is spread evenly, so no host has many connections.
func TestFloodFromSomeHostsDoesNotDisplaceAHandshake(t *testing.T) {
	for _, hosts := range []int{16, 32, 100} {
		stranger := func(host string, heard bool) *link {
			l := &link{host: host}
			l.heard.Store(heard)
			return l
		}
		member := stranger("member", true)
		strangers := []*link{member}
		for i := range 2 * defaultLimits.accepted {
			if len(strangers) == defaultLimits.accepted {
				strangers = without(strangers, oldestOfFlood(strangers))
			}
			strangers = append(strangers, stranger(strconv.Itoa(i%hosts), i/hosts%2 == 0))
		}
		if strangers[0] != member {
			t.Errorf("%d hosts have displaced the member", hosts)
		}
	}
}

// A process that may open 256 or 1024 files has room for only 8 or 32 strangers. Each host
// of the flood opens a silent and a talking connection in turn.
func TestFloodFromFewHostsDoesNotDisplaceAHandshakeInASmallRoom(t *testing.T) {
	for _, c := range []struct{ room, hosts int }{{8, 4}, {8, 6}, {32, 16}, {32, 30}} {
		member := &link{host: "member"}
		member.heard.Store(true)
		strangers := []*link{member}
		for i := range 8 * c.room {
			if len(strangers) == c.room {
				strangers = without(strangers, oldestOfFlood(strangers))
			}
			fresh := &link{host: strconv.Itoa(i % c.hosts)}
			fresh.heard.Store(i/c.hosts%2 == 0)
			strangers = append(strangers, fresh)
		}
		if strangers[0] != member {
			t.Errorf("%d hosts have displaced the member, with room for %d", c.hosts, c.room)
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

// While a hello waits for its turn, nobody receives. The node must still see that its sender has gone.
func TestAcceptorSeesTheEndWithoutReceiving(t *testing.T) {
	server, addr := open(t, "", Config{UntrustedBytes: 1 << 10}, defaultLimits)
	seen := make(chan struct{})
	serve(t, server, func(s raftlock.PeerStream) {
		<-s.(*stream).Gone()
		close(seen)
	})
	stranger, _ := open(t, "", Config{}, defaultLimits)
	s, err := dial(t, stranger, addr)
	if err != nil {
		t.Fatal(err)
	}
	_ = s.Close() // it never fails
	take(t, "the end of the connection", seen)
}
