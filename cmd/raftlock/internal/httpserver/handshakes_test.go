package httpserver

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// listenHTTPS serves nothing but 404, until stop is called or the test ends.
func listenHTTPS(t *testing.T, secure *tls.Config) (addr string, stop func()) {
	t.Helper()
	addr = testport.Reserve(t)
	stop, err := Listen("--listen-http", addr, secure, MaxPageHeaders, http.NotFoundHandler(), slog.New(slog.DiscardHandler))
	noError(t, err)
	t.Cleanup(stop)
	return addr, stop
}

// A stranger can make each handshake cost 100 ms. Hundreds at a time would starve the member.
func TestHTTPHandshakesOfAHostTakeTurns(t *testing.T) {
	const strangers = 8
	var begun, computing atomic.Int32
	addr, _ := listenHTTPS(t, &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		begun.Add(1)
		defer computing.Add(-1)
		if computing.Add(1) > 1 {
			t.Error("two handshakes of one host compute at a time")
		}
		for range 2000 {
			runtime.Gosched()
		}
		return nil, errors.New("refused")
	}})
	var dials sync.WaitGroup
	for range strangers {
		dials.Go(func() { _, _ = tls.Dial("tcp", addr, &tls.Config{ServerName: "n1"}) }) // it is refused
	}
	if dials.Wait(); begun.Load() == 0 {
		t.Error("no handshake has had a turn")
	}
}

func TestSilentHTTPHandshakeHoldsUpNobody(t *testing.T) {
	addr, stop := listenHTTPS(t, &tls.Config{})
	silent, err := net.Dial("tcp", addr)
	noError(t, err)
	defer silent.Close()
	if code, text := fetch(t, nil, "http://"+addr, ""); code != http.StatusBadRequest || !strings.Contains(text, "HTTPS") {
		t.Errorf("a request without TLS gets status %d: %s", code, text)
	}
	stop()
	if _, err := silent.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the silent connection ends with %v", err)
	}
}

// TLS keeps a client's whole chain until the connection ends. Parsed, it can take 20 MB.
func TestLargeChainsAtTheHTTPPortAreBounded(t *testing.T) {
	ca := certtest.NewCA(t, "ca")
	before := debug.SetMemoryLimit(32 << 20) // the listener reads it once, and allows 8 MiB
	addr, _ := listenHTTPS(t, ca.Mutual(t, "n1"))
	debug.SetMemoryLimit(before)
	usual := ca.Certificate(t, certtest.Leaf{Name: "billing"})
	large := usual
	large.Certificate = slices.Repeat(usual.Certificate, 64)
	answers := func(conn net.Conn) bool {
		_, _ = io.WriteString(conn, "HEAD / HTTP/1.1\r\nHost: n1\r\n\r\n") // the read gets the error, too
		answer, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: http.MethodHead})
		return err == nil && answer.Body.Close() == nil
	}
	connect := func(chain tls.Certificate) net.Conn {
		socket, err := net.Dial("tcp", addr)
		noError(t, err)
		t.Cleanup(func() { _ = socket.Close() })
		return tls.Client(socket, &tls.Config{RootCAs: ca.Pool(), ServerName: "127.0.0.1", Certificates: []tls.Certificate{chain}})
	}
	honest := connect(usual)
	var hostile []net.Conn
	for range 9 {
		conn := connect(large)
		if hostile = append(hostile, conn); !answers(honest) || !answers(conn) && len(hostile) == 1 {
			t.Fatal("a usual chain is refused, or a lone large one")
		}
	}
	if left := slices.DeleteFunc(slices.Clone(hostile), func(c net.Conn) bool { return !answers(c) }); len(left) > 4 {
		t.Errorf("%d large chains of 2 MiB are kept", len(left))
	}
	for _, conn := range hostile {
		_ = conn.Close() // the member may have closed it
	}
	eventually(t, "there is room again", func() bool { return answers(connect(large)) })
}

// pipePort accepts the connections that are sent to it.
type pipePort struct {
	net.Listener
	conns chan net.Conn
}

func (p pipePort) Close() error {
	close(p.conns)
	return nil
}

func (pipePort) Addr() net.Addr { return nil }

func (p pipePort) Accept() (net.Conn, error) {
	if conn, ok := <-p.conns; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

// TLS writes to a connection when it closes it. That must not delay the end of the member.
func TestHTTPSClosesWithoutWaitingForAClientThatDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, log := certtest.NewCA(t, "ca"), slog.New(slog.DiscardHandler)
		port := pipePort{conns: make(chan net.Conn)}
		server := newHTTPServer(http.NotFoundHandler(), log)
		l := listenTLS(connlimit.NewSide(port, log), ca.OneSided(t, "n1"), log)
		go func() { _ = server.Serve(l) }() // it ends when it is closed
		near, far := net.Pipe()
		defer near.Close()
		port.conns <- far
		noError(t, tls.Client(near, &tls.Config{RootCAs: ca.Pool(), ServerName: "127.0.0.1"}).Handshake())
		synctest.Wait()
		begun := time.Now()
		noError(t, server.Close())
		if took := time.Since(begun); took > 0 {
			t.Errorf("Close has waited %v", took)
		}
	})
}

// TLS answers a request for new keys while it reads. A deadline for reads does not end that write.
func TestHTTPSGivesUpOnAClientThatAsksForKeysAndDoesNotRead(t *testing.T) {
	for requests, limit := range []time.Duration{headerLimit, idleLimit + headerLimit} {
		synctest.Test(t, func(t *testing.T) {
			ca, log := certtest.NewCA(t, "ca"), slog.New(slog.DiscardHandler)
			port := pipePort{conns: make(chan net.Conn)}
			defer serveOn(newHTTPServer(http.NotFoundHandler(), log), listenTLS(connlimit.NewSide(port, log), ca.OneSided(t, "n1"), log))()
			near, far := net.Pipe()
			defer near.Close()
			port.conns <- far
			var keyLog bytes.Buffer
			conn := tls.Client(near, &tls.Config{RootCAs: ca.Pool(), ServerName: "127.0.0.1", KeyLogWriter: &keyLog})
			noError(t, conn.Handshake())
			if conn.ConnectionState().CipherSuite != tls.TLS_AES_128_GCM_SHA256 {
				t.Skip("this machine prefers another cipher")
			}
			for range requests {
				_, err := io.WriteString(conn, "HEAD / HTTP/1.1\r\nHost: n1\r\n\r\n")
				noError(t, err)
				_, err = conn.Read(make([]byte, 4<<10))
				noError(t, err)
			}
			synctest.Wait()
			askForKeys := []byte{24, 0, 0, 1, 1}
			_, err := near.Write(certtest.HandshakeRecords(t, keyLog.String(), byte(requests), askForKeys))
			noError(t, err)
			const farewell = 5 * time.Second // TLS tries that long to say that it closes
			time.Sleep(limit + farewell)
			synctest.Wait()
			if _, err := near.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
				t.Errorf("after %d requests, the connection outlasts its limit of %v", requests, limit)
			}
		})
	}
}

// Even after the handshake, TLS collects up to 256 KiB of a message. Nothing counts that.
func TestHTTPSEndsAConnectionWithAnUnfinishedTLSMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, log := certtest.NewCA(t, "ca"), slog.New(slog.DiscardHandler)
		port := pipePort{conns: make(chan net.Conn)}
		defer serveOn(newHTTPServer(http.NotFoundHandler(), log), listenTLS(connlimit.NewSide(port, log), ca.OneSided(t, "n1"), log))()
		near, far := net.Pipe()
		defer near.Close()
		port.conns <- far
		var keyLog bytes.Buffer
		conn := tls.Client(near, &tls.Config{RootCAs: ca.Pool(), ServerName: "127.0.0.1", KeyLogWriter: &keyLog})
		noError(t, conn.Handshake())
		if conn.ConnectionState().CipherSuite != tls.TLS_AES_128_GCM_SHA256 {
			t.Skip("this machine prefers another cipher")
		}
		go func() { _, _ = io.Copy(io.Discard, near) }() // until it is closed
		const certificate, size = 11, 200 << 10
		message := append([]byte{certificate, 4, 0, 0}, make([]byte, size)...) // it announces 256 KiB
		if n, _ := near.Write(certtest.HandshakeRecords(t, keyLog.String(), 0, message)); n > size/2 {
			t.Errorf("the port has taken %d bytes", n)
		}
	})
}

// fetch returns the status and the body, or 0 and the error. host may be empty.
func fetch(t *testing.T, secure *tls.Config, url, host string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), "GET", url, nil)
	noError(t, err)
	req.Host = host
	answer, err := (&http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return 0, err.Error()
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	noError(t, err)
	return answer.StatusCode, string(text)
}
