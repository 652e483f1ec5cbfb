package server

import (
	"context"
	"io"
	"log/slog"
	"net"
	"sync"

	"github.com/raftlock/raftlock/internal/base/connlimit"
)

// forwardClients passes the connections at the address from, if there is one, to the member's port, until it is
// stopped. TLS ends at the member. A busy address is no error, because several instances may share a machine.
func forwardClients(from, to string, log *slog.Logger) (stop func()) {
	if from == "" {
		return func() {}
	}
	plain, err := net.Listen("tcp", from)
	if err != nil {
		log.Info("clients can use only the peer port", "error", err)
		return func() {}
	}
	listener := connlimit.New(plain, log)
	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	work.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			work.Go(func() { forward(ctx, conn, to) })
		}
	})
	return func() {
		cancel()
		_ = listener.Close() // nothing is lost with it
		work.Wait()
	}
}

// forward copies in both directions, until one of them or ctx ends.
func forward(ctx context.Context, client net.Conn, to string) {
	defer client.Close()
	member, err := new(net.Dialer).DialContext(ctx, "tcp", to)
	if err != nil {
		return // the member is closing
	}
	hangUp := func() { _, _ = client.Close(), member.Close() }
	defer context.AfterFunc(ctx, hangUp)()
	var copies sync.WaitGroup
	for dst, src := range map[net.Conn]net.Conn{client: member, member: client} {
		copies.Go(func() {
			defer hangUp()
			_, _ = io.Copy(dst, src) // both ends notice a failure
		})
	}
	copies.Wait()
}
