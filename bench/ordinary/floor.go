//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

// The floor is the least that a replicated lock costs over gRPC with TLS. It has no raft, log or table.
// A call goes to the leader, which sends it to both followers, and answers when the first has
// confirmed it. Each follower has one stream.

// The kinds of messages.
const (
	askLeader byte = iota
	replicate
	confirm
	answerCaller
)

const (
	messageBytes = 120     // about those of a call
	floorWindow  = 8 << 20 // fixed, or gRPC would send pings to estimate it
)

// bytesCodec sends a *[]byte as it is.
type bytesCodec struct{}

func (bytesCodec) Name() string                  { return "bytes" }
func (bytesCodec) Marshal(v any) ([]byte, error) { return *v.(*[]byte), nil }
func (bytesCodec) Unmarshal(data []byte, v any) error {
	*v.(*[]byte) = append([]byte(nil), data...)
	return nil
}

// floorStream is either end of a follower's stream.
type floorStream struct {
	sending sync.Mutex
	wire    interface {
		SendMsg(any) error
		RecvMsg(any) error
	}
}

func (s *floorStream) send(kind byte, id uint64) {
	message := make([]byte, messageBytes)
	message[0] = kind
	binary.BigEndian.PutUint64(message[1:], id)
	s.sending.Lock()
	defer s.sending.Unlock()
	_ = s.wire.SendMsg(&message) // then the pair fails at its deadline
}

func (s *floorStream) receive(handle func(kind byte, id uint64)) error {
	for {
		var message []byte
		if err := s.wire.RecvMsg(&message); err != nil {
			return err
		}
		handle(message[0], binary.BigEndian.Uint64(message[1:]))
	}
}

// openCalls has what to do when each call is answered.
type openCalls struct {
	last atomic.Uint64
	then sync.Map
}

func (c *openCalls) begin(then func()) (id uint64) {
	id = c.last.Add(1)
	c.then.Store(id, then)
	return id
}

func (c *openCalls) end(id uint64) {
	if then, open := c.then.LoadAndDelete(id); open {
		then.(func())()
	}
}

func runFloor(ctx context.Context, r role) error {
	connect := followFloor
	if r.Number == 0 {
		connect = leadFloor
	}
	call, err := connect(ctx, r)
	if err != nil {
		return err
	}
	return serve(func(ctx context.Context, _ string) error {
		answered := make(chan struct{}, 1)
		for range 2 { // acquire and release
			call(func() { answered <- struct{}{} })
			select {
			case <-answered:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	})
}

// certificateFile is where the leader shows its certificate.
func (r role) certificateFile() string { return filepath.Join(filepath.Dir(r.Database), "floor.pem") }

func leadFloor(ctx context.Context, r role) (call func(then func()), _ error) {
	source := httptest.NewTLSServer(nil)
	source.Close()
	if err := os.WriteFile(r.certificateFile(), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: source.Certificate().Raw}), 0o600); err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", r.Address)
	if err != nil {
		return nil, err
	}
	var calls openCalls
	var followers sync.Map
	var joined atomic.Int32
	call = func(then func()) {
		id := calls.begin(then)
		for follower := range followers.Range {
			follower.(*floorStream).send(replicate, id)
		}
	}
	server := grpc.NewServer(
		grpc.Creds(credentials.NewServerTLSFromCert(&source.TLS.Certificates[0])), grpc.ForceServerCodec(bytesCodec{}),
		grpc.StaticStreamWindowSize(floorWindow), grpc.StaticConnWindowSize(floorWindow),
		grpc.UnknownServiceHandler(func(_ any, wire grpc.ServerStream) error {
			follower := &floorStream{wire: wire}
			followers.Store(follower, nil)
			joined.Add(1)
			return follower.receive(func(kind byte, id uint64) {
				if kind == askLeader {
					call(func() { follower.send(answerCaller, id) })
				} else {
					calls.end(id)
				}
			})
		}))
	go server.Serve(listener) // until the process ends
	return call, await(ctx, func() bool { return joined.Load() == instances-1 })
}

func followFloor(ctx context.Context, r role) (call func(then func()), _ error) {
	if err := awaitListener(ctx, r.Address); err != nil {
		return nil, err
	}
	certificate, err := os.ReadFile(r.certificateFile())
	if err != nil {
		return nil, err
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(certificate)
	conn, err := grpc.NewClient(r.Address, grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: trusted})),
		grpc.WithStaticStreamWindowSize(floorWindow), grpc.WithStaticConnWindowSize(floorWindow))
	if err != nil {
		return nil, err
	}
	wire, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/floor/Messages", grpc.ForceCodec(bytesCodec{}))
	if err != nil {
		return nil, err
	}
	var calls openCalls
	leader := &floorStream{wire: wire}
	go leader.receive(func(kind byte, id uint64) {
		if kind == replicate {
			leader.send(confirm, id)
		} else {
			calls.end(id)
		}
	})
	return func(then func()) { leader.send(askLeader, calls.begin(then)) }, nil
}
