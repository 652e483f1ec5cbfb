package client

import (
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
)

// A connection breaks just after its handshake. gRPC then makes no new one by itself.
// The call must not wait for that until DialTimeout: a release has no more time than that.
func TestConnectionThatBreaksAfterItsHandshake(t *testing.T) {
	for range 50 { // the call may also see the connection before it breaks
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t)
			f.member(n1, nil)
			var dials atomic.Int32
			dial := func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := f.dial(ctx, address)
				if err == nil && dials.Add(1) <= int32(lanes) {
					conn = briefConn{conn, strings.NewReader(emptySettings)}
				}
				return conn, err
			}
			c := f.client(func(cfg *Config) { cfg.DialOptions = []grpc.DialOption{grpc.WithContextDialer(dial)} }, n1)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if _, err := c.Release(ctx, &ReleaseRequest{LockID: "a", ClientID: "me", Version: 7}); err != nil {
				t.Fatalf("the member is up: %v", err)
			}
		})
	}
}

// emptySettings is the shortest handshake of an HTTP/2 server.
const emptySettings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"

// briefConn is a connection that ends after the server's first bytes.
type briefConn struct {
	net.Conn
	first io.Reader
}

func (c briefConn) Read(b []byte) (int, error) { return c.first.Read(b) }
