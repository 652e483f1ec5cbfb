package connlimit

import (
	"bytes"
	"io"
	"log/slog"
	"math"
	"net"
	"runtime/debug"
	"strings"
	"testing"
)

// dialled is one connection, from both ends.
type dialled struct{ client, server net.Conn }

func dial(t *testing.T, l net.Listener) dialled {
	t.Helper()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return dialled{client, server}
}

func listen(t *testing.T, maxOpen int) (*Listener, *bytes.Buffer) {
	t.Helper()
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = tcp.Close() })
	log := &bytes.Buffer{}
	return newListener(tcp, slog.New(slog.NewTextHandler(log, nil)), maxOpen), log
}

// One connection too many is closed at once. When another one has ended, there is
// room again.
func TestOneConnectionTooMany(t *testing.T) {
	l, log := listen(t, 2)
	first := dial(t, l)
	dial(t, l)
	var refused []net.Conn
	for range 3 {
		conn, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		refused = append(refused, conn)
	}
	accepted := make(chan error, 1)
	go func() {
		_, err := l.Accept()
		accepted <- err
	}()
	for _, conn := range refused {
		if n, err := conn.Read(make([]byte, 1)); err == nil {
			t.Errorf("a connection too many has read %d bytes", n)
		}
	}
	if err := first.server.Close(); err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := <-accepted; err != nil {
		t.Fatal(err)
	}
	if said := log.String(); strings.Count(said, "\n") != 1 || !strings.Contains(said, "too many are open") || !strings.Contains(said, "open_connections=2") {
		t.Errorf("three refusals are logged as\n%s", said)
	}
}

func TestCloseConns(t *testing.T) {
	l, _ := listen(t, 2)
	open := dial(t, l)
	l.CloseConns()
	if _, err := open.client.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the client reads %v, want %v", err, io.EOF)
	}
}

// A flood of connections displaces its own oldest ones. It does not displace those of
// another group, or one that has carried a call.
func TestAFloodDisplacesItself(t *testing.T) {
	l, _ := listen(t, 2*spared)
	join := func(group string) *Conn {
		c := dial(t, l).server.(*Conn)
		c.Group(group)
		return c
	}
	released := 0
	idle, claimed, oldest := join("healthy"), join("flood"), join("flood")
	claimed.Claim(func() (func(), bool) { return func() { released++ }, true })
	for range 4 * spared {
		join("flood") // Accept would not return if there was no room
	}
	for c, want := range map[*Conn]bool{idle: true, claimed: true, oldest: false} {
		if _, err := c.Write([]byte("x")); (err == nil) != want {
			t.Errorf("a connection of %q, claimed %t: %v", c.group, c.claimed.Load(), err)
		}
	}
	if _, _ = claimed.Close(), claimed.Close(); released != 1 {
		t.Errorf("the claim was released %d times", released)
	}
	for c := range l.mu.open {
		_ = c.Close()
	}
	if len(l.mu.groups)+len(l.mu.large) > 0 {
		t.Errorf("without connections, there are the groups %v and %v", l.mu.groups, l.mu.large)
	}
}

// wrapping hides the sockets of a listener, as a host does that counts or limits them.
type wrapping struct{ net.Listener }

func (l wrapping) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return struct{ net.Conn }{conn}, err
}

// Accept can be far ahead of the handshakes, which find the hosts.
func TestWrappedBurstFromManyHostsIsNoFlood(t *testing.T) {
	tcp, _ := listen(t, MaxOpen)
	l := newListener(wrapping{tcp.Listener}, nil, MaxOpen).GroupByHost()
	for range 2 * spared {
		dial(t, l)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.makeRoom(l.mu.large, displaced, spared)
	if open := len(l.mu.open); open != 2*spared {
		t.Errorf("%d of %d connections are left, although nobody has asked for their hosts", open, 2*spared)
	}
}

// A side port also closes connections that are in use, such as the stream of a page.
func TestSidePortSaysWhyItClosesAConnection(t *testing.T) {
	l, log := listen(t, spared+1)
	l.GroupByHost().side = true
	for range spared + 2 {
		dial(t, l)
	}
	if got := log.String(); !strings.Contains(got, "oldest of its host") || !strings.Contains(got, "address="+l.Addr().String()) {
		t.Errorf("the log must name the port, and must not call the connection unused: %s", got)
	}
}

// hooked runs a function while it closes, as the wrapper of a host may do.
type hooked struct {
	net.Conn
	closing func()
}

func (c hooked) Close() error { c.closing(); return c.Conn.Close() }

// The first call on each connection needs the mutex, and so does each Close.
func TestSlowCloseDoesNotHoldTheMutex(t *testing.T) {
	for name, grouped := range map[string]bool{"a refused connection": false, "a displaced connection": true} {
		socket, _ := net.Pipe()
		var l *Listener
		closed := 0
		conn := hooked{socket, func() {
			if l.mu.TryLock() {
				closed++
				l.mu.Unlock()
			}
		}}
		l = newListener(lone{conn: conn}, nil, spared+1)
		for range spared + 2 {
			if c := l.admit(conn); c != nil && grouped {
				c.Group("flood")
			}
		}
		if closed != 1 {
			t.Errorf("%s is not closed outside the mutex", name)
		}
		if l.CloseConns(); closed != spared+2 {
			t.Errorf("after %s, CloseConns has closed %d connections outside the mutex", name, closed-1)
		}
	}
}

// The headers of each connection can take 1 MB, and no budget counts them.
func TestSidePortFitsIntoTheMemoryLimit(t *testing.T) {
	for memory, want := range map[int64]int{128 << 20: 64, 1 << 30: 128, math.MaxInt64: maxSide} {
		before := debug.SetMemoryLimit(memory)
		socket, _ := net.Pipe()
		l := NewSide(lone{conn: socket}, nil)
		debug.SetMemoryLimit(before)
		for range maxSide + 1 {
			l.admit(socket).Group("flood")
		}
		if want = min(want, int(filesRunLow(socket, l.Addr()).limit/sideShare)); len(l.mu.open) != want {
			t.Errorf("with a limit of %d MiB, %d connections are open, want %d", memory>>20, len(l.mu.open), want)
		}
	}
}
