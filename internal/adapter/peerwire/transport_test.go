package peerwire

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/transporttest"
)

func factory(cfg Config) transporttest.Factory {
	return func(tb testing.TB) transporttest.Open {
		return func(addr string) (raftlock.Transport, string) {
			return open(tb, addr, cfg, defaultLimits)
		}
	}
}

func TestContract(t *testing.T) {
	t.Parallel() // it mostly waits
	transporttest.Run(t, factory(Config{}))
}

func TestContractMutualTLS(t *testing.T) {
	if testing.Short() {
		t.Skip("the plain one runs")
	}
	t.Parallel() // it mostly waits
	transporttest.Run(t, factory(Config{TLS: sourceOf(t, certtest.NewCA(t, "test CA").Mutual(t, "member"))}))
}

func TestNewNeedsListener(t *testing.T) {
	if _, err := New(Config{}); err == nil {
		t.Error("New takes a Config without a listener")
	}
}

// A stream that broke costs nothing once its error was received, nor once it
// was closed, however long the transport lives on.
func TestStreamsDoNotPile(t *testing.T) {
	server, addr := open(t, "", Config{}, defaultLimits)
	client, _ := open(t, "", Config{}, defaultLimits)
	serve(t, server, func(s raftlock.PeerStream) { _, _ = s.Recv() })
	before := goleak.IgnoreCurrent()
	for i := range 20 {
		s, err := dial(t, client, addr)
		if err != nil {
			t.Fatal(err)
		}
		if i%2 == 0 {
			_ = s.Close()
			continue
		}
		if err := s.Send([]byte("x")); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Recv(); err == nil {
			t.Error("receives what nobody sent")
		}
	}
	if err := goleak.Find(before); err != nil {
		t.Error(err)
	}
}

// net.FileConn returns such a connection if the peer has reset it before the host handed it over.
func TestPlainSocketWithoutAnAddressIsAdmitted(t *testing.T) {
	server := build(Config{}, defaultLimits)
	defer server.Close()
	if _, err := server.admit(&net.TCPConn{}, true); err != nil {
		t.Error(err)
	}
}

// plainClient is a gRPC client that is no member's.
func plainClient(t *testing.T, addr string) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(codec{})))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// Every gRPC server of a process reads gzip as soon as any package imports it. Then a
// stranger's 16 KiB would take 16 MiB, on each of 256 connections.
func TestCompressionIsRefusedAlsoIfTheHostKnowsIt(t *testing.T) {
	server, addr := open(t, "", Config{UntrustedBytes: 128 << 10}, defaultLimits)
	serve(t, server, func(s raftlock.PeerStream) {
		if frame, err := s.Recv(); err == nil {
			t.Errorf("a stranger has sent a frame of %d bytes", len(frame))
		}
	})
	call, err := plainClient(t, addr).NewStream(t.Context(), &framesDesc, fullMethod, grpc.UseCompressor(gzip.Name))
	if err != nil {
		t.Fatal(err)
	}
	frame := make([]byte, raftlock.MaxFrame)
	_ = call.SendMsg(&frame) // the call may be refused already
	_ = call.RecvMsg(&frame) // until it ends
}

// Call after call would keep a stranger's connection open.
func TestSecondCallOnAConnectionIsRefused(t *testing.T) {
	slow := defaultLimits
	slow.lingering = patience
	server, addr := open(t, "", Config{}, slow)
	accepted := make(chan struct{}, 2)
	serve(t, server, func(raftlock.PeerStream) { accepted <- struct{}{} })
	conn := plainClient(t, addr)
	for range 2 {
		call, err := conn.NewStream(t.Context(), &framesDesc, fullMethod)
		if err != nil {
			t.Fatal(err)
		}
		_ = call.RecvMsg(new([]byte)) // until it ends
	}
	if len(accepted) != 1 {
		t.Errorf("%d calls were accepted", len(accepted))
	}
}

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

// FuzzConnection: whatever bytes come over a connection, as they are or as HTTP/2
// frames behind a good beginning, the transport closes it, keeps nothing of it,
// and serves others.
func FuzzConnection(f *testing.F) {
	settings := "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	f.Add(byte(0), []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"))
	f.Add(byte(0), []byte(preface+settings))
	f.Add(byte(1), []byte("\x00\x00\x04\x01\x05\x00\x00\x00\x01\xff\xff\xff\xff"))
	f.Add(byte(1), []byte("\x00\x00\x01\x00\x00\x00\x00\x00\x07x"))
	f.Add(byte(2), []byte("\x00\x00\x00\x00\x03abc"))
	f.Add(byte(2), []byte("\x01\xff\xff\xff\xff"))
	server, addr := open(f, "", Config{}, defaultLimits)
	serve(f, server, echoAll)
	client, _ := open(f, "", Config{}, defaultLimits)
	f.Fuzz(func(t *testing.T, how byte, said []byte) {
		if len(said) > 1<<16 {
			return
		}
		before := goleak.IgnoreCurrent()
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(patience))
		switch how % 3 {
		case 1:
			said = append([]byte(preface+settings), said...)
		case 2:
			said = append([]byte(preface+settings), inOpenCall(said)...)
		}
		_, _ = conn.Write(said) // it may be closed by now
		_ = conn.(*net.TCPConn).CloseWrite()
		_, _ = io.Copy(io.Discard, conn) // until the transport closes it, or has nothing to say
		_ = conn.Close()
		echoes(t, client, addr)
		if err := goleak.Find(before); err != nil {
			t.Fatal(err)
		}
	})
}

// inOpenCall is the bytes as the data of a call to the transport's method.
func inOpenCall(data []byte) []byte {
	header := func(name, value string) []byte { // literal, not indexed, not compressed
		return append(append(append([]byte{0, byte(len(name))}, name...), byte(len(value))), value...)
	}
	var block []byte
	for _, h := range [][2]string{
		{":method", "POST"}, {":scheme", "http"}, {":path", fullMethod}, {":authority", "x"},
		{"content-type", "application/grpc+" + codecName}, {"te", "trailers"},
	} {
		block = append(block, header(h[0], h[1])...)
	}
	b := http2Frame(1, 4, 1, block) // HEADERS, END_HEADERS
	for len(data) > 0 {
		part := data[:min(len(data), 16384)]
		b, data = append(b, http2Frame(0, 0, 1, part)...), data[len(part):]
	}
	return b
}

func http2Frame(kind, flags byte, stream uint32, payload []byte) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(len(payload))<<8|uint32(kind))
	return append(binary.BigEndian.AppendUint32(append(b, flags), stream), payload...)
}

// The call of FuzzConnection is one that the transport takes.
func TestOpenCallIsTaken(t *testing.T) {
	server, addr := open(t, "", Config{}, defaultLimits)
	got := make(chan []byte, 1)
	serve(t, server, func(s raftlock.PeerStream) {
		frame, _ := s.Recv()
		got <- frame
	})
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close() //nolint:errcheck // it was only written to
	if _, err := conn.Write([]byte(preface + "\x00\x00\x00\x04\x00\x00\x00\x00\x00" + string(inOpenCall([]byte("\x00\x00\x00\x00\x03abc"))))); err != nil {
		t.Fatal(err)
	}
	if frame := take(t, "the frame", got); string(frame) != "abc" {
		t.Errorf("received %q", frame)
	}
}
