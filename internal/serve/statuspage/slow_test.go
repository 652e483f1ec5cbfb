package statuspage

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// pipes is a listener whose connections have no buffers.
type pipes chan net.Conn

func (p pipes) Addr() net.Addr { return &net.UnixAddr{} }
func (p pipes) Close() error   { close(p); return nil }

func (p pipes) Accept() (net.Conn, error) {
	if conn, open := <-p; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

// sendAndStall sends a request on each of n connections, and reads no answer. The server has
// no timeouts, as that of a host may have none.
func sendAndStall(t *testing.T, page http.Handler, n int, request string) {
	listener, server := make(pipes), &http.Server{Handler: page}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	for range n {
		near, far := net.Pipe()
		listener <- far
		if _, err := io.WriteString(near, request); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
	}
}

// The refusal repeats the long name, so it does not fit into the server's buffer.
func TestUnreadAnswersDoNotBlockReleases(t *testing.T) {
	withLock(t, Config{AllowRelease: true}, func(t *testing.T, page http.Handler, token int64) {
		form := "holder=web-1&token=1&lock=" + strings.Repeat("x", maxForm-100)
		sendAndStall(t, page, maxViewers, fmt.Sprintf(
			"POST / HTTP/1.1\r\nHost: n1\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: %d\r\n\r\n%s", len(form), form))
		if answer := ask(t.Context(), page, "POST", "", fmt.Sprint("lock=invoices&holder=web-1&token=", token)); answer.Code != http.StatusOK {
			t.Errorf("status %d: %s", answer.Code, answer.Body)
		}
	})
}

// stuckWriter is an answer over HTTP/2 on a connection that nobody reads. No deadline ends its Write.
type stuckWriter struct {
	*httptest.ResponseRecorder
	until <-chan struct{}
}

func (w stuckWriter) Write(b []byte) (int, error) {
	if w.Code == http.StatusOK { // a refusal is small
		<-w.until
	}
	return len(b), nil
}

func TestStuckViewersGiveTheirPlacesBack(t *testing.T) {
	withLock(t, Config{}, func(t *testing.T, page http.Handler, _ int64) {
		stuck, resume := context.WithCancel(t.Context())
		defer resume()
		var viewers sync.WaitGroup
		for round, want := range []int{http.StatusOK, http.StatusOK, http.StatusOK, http.StatusServiceUnavailable} { // their memory has a bound
			for range maxViewers {
				r := httptest.NewRequestWithContext(t.Context(), "GET", "/?format=events", nil)
				viewers.Go(func() { page.ServeHTTP(stuckWriter{httptest.NewRecorder(), stuck.Done()}, r) })
			}
			time.Sleep(2 * writeLimit)
			if answer := ask(t.Context(), page, "GET", "?format=json", ""); answer.Code != want {
				t.Fatalf("round %d: status %d: %s", round, answer.Code, answer.Body)
			}
		}
		resume()
		viewers.Wait() // they have no places, so they must not go on
	})
}

// net/http waits for the rest of a body before it sends an answer. No write deadline ends that.
func TestUnfinishedRequestsDoNotBlockViewers(t *testing.T) {
	for _, format := range []string{"json", "events"} {
		withLock(t, Config{}, func(t *testing.T, page http.Handler, _ int64) {
			sendAndStall(t, page, maxViewers, "GET /?format="+format+" HTTP/1.1\r\nHost: n1\r\nContent-Length: 1\r\n\r\n")
			time.Sleep(2 * writeLimit)
			if answer := ask(t.Context(), page, "GET", "?format=json", ""); answer.Code != http.StatusOK {
				t.Errorf("%s: status %d: %s", format, answer.Code, answer.Body)
			}
		})
	}
}
