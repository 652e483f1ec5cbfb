package embed

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/internal/base/connmem"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
)

// outlet is where a member serves programs that do not embed: a gRPC server with
// a listener of its own.
type outlet struct {
	listener *connlimit.Listener
	server   *grpc.Server
	served   chan struct{} // closed when the server has ended
}

const (
	// greetLimit is how long a client that has connected may take to say so in TLS
	// and HTTP/2. Then its connection is closed.
	greetLimit = 10 * time.Second
	// stopLimit is what the last answers get to leave.
	stopLimit = 500 * time.Millisecond
)

// listenClient listens for clients, if the configuration says where, and leaves
// the listener and the address to tell in the configuration. Nothing is accepted
// before there is a node.
func listenClient(cfg *Config, bind listenFunc) error {
	if cfg.ClientListener == nil && cfg.ListenClient == "" {
		return nil
	}
	if cfg.ClientListener == nil {
		listener, err := bind(cfg.ListenClient)
		if err != nil {
			return fmt.Errorf("listen for clients: %w", err)
		}
		cfg.ClientListener = listener
	}
	cfg.AdvertiseClient = cfg.advertise(cfg.ClientListener.Addr())
	return nil
}

// newOutlet makes the server. Call serve next.
func newOutlet(cfg *Config, service *lockservice.Service, certs *certificates) *outlet {
	creds := counting{insecure.NewCredentials(), connmem.New(cfg.Memory, cfg.Logger), connlimit.NewTurns()}
	if certs.client != nil {
		creds.TransportCredentials = certs.client.Credentials(certs.handshakeFailed)
	}
	// gRPC merges tiny frames into up to 45 KiB. After 32 KiB, its own pool's next size is 1 MiB.
	pool := experimental.BufferPool(mem.NewTieredBufferPool(256, 4<<10, 16<<10, 32<<10, 64<<10))
	options := append([]grpc.ServerOption{grpc.ConnectionTimeout(greetLimit), grpc.Creds(creds), pool}, cfg.ServerOptions...)
	options = append(options, grpc.WriteBufferSize(connmem.WriteBuffer)) // with less, slow readers would not count
	o := &outlet{
		listener: connlimit.New(cfg.ClientListener, cfg.Logger).Within(cfg.Memory),
		server:   lockservice.NewServer(service, nil, options...),
		served:   make(chan struct{}),
	}
	if cfg.Stream == client.StreamOn || cfg.Stream == client.StreamAuto && !mayCheckCalls(cfg.ServerOptions) {
		service.RegisterStream(o.server)
	}
	if certs.client != nil { // without TLS, a flood looks like the idle connections of clients
		o.listener.GroupByHost()
	}
	return o
}

// mayCheckCalls reports whether the stream could take calls past a check in these options.
func mayCheckCalls(options []grpc.ServerOption) bool {
	return slices.ContainsFunc(options, func(option grpc.ServerOption) bool {
		_, harmless := option.(callstream.ObservingOption)
		return !harmless
	})
}

// serve runs the server. It calls fail if that ends before close.
func (o *outlet) serve(fail func(error)) {
	err := o.server.Serve(o.listener)
	close(o.served)
	if err != nil && !errors.Is(err, grpc.ErrServerStopped) { // close may come before Serve
		fail(fmt.Errorf("serve clients: %w", err))
	}
}

// counting assigns each connection to its caller after the handshake. So a caller that floods
// the member with connections or calls loses only its own connections.
type counting struct {
	credentials.TransportCredentials
	memory *connmem.Budget
	turns  *connlimit.Turns
}

func (c counting) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	accepted, limited := raw.(*connlimit.Conn)
	if !limited {
		return nil, nil, errors.New("the connection is not from the member's listener")
	}
	accepted.FindHost()
	inTurns := c.turns.Begin(raw, accepted.Gone())
	socket := c.memory.Handshake(inTurns)
	conn, info, err := c.TransportCredentials.ServerHandshake(socket)
	socket.End()
	inTurns.End()
	if err != nil {
		return nil, nil, err
	}
	secured, ok := info.(credentials.TLSInfo)
	if !ok { // interceptors see no AuthInfo, as on any server without TLS
		return metered(accepted, c.memory.Watch(conn, raw, "from "+accepted.Host())), nil, nil
	}
	var call guard.Call
	call.SetTLS(&secured.State)
	caller := cmp.Or(call.Name(), "with TLS from "+accepted.Host())
	accepted.Group(caller)
	return metered(accepted, c.memory.WatchTLS(conn, socket, caller, &secured.State)), info, nil
}

// metered returns watched, and lets the calls on its streams count against its budget.
func metered(accepted *connlimit.Conn, watched connmem.Conn) net.Conn {
	accepted.MeterWith(watched)
	return watched
}

func (c counting) Clone() credentials.TransportCredentials {
	return counting{c.TransportCredentials.Clone(), c.memory, c.turns}
}

// close ends the server. The service is drained: what still runs are answers on
// their way, and streams of others. The server would wait for clients that have
// connected and said nothing, even in Stop.
func (o *outlet) close() {
	limit := time.AfterFunc(stopLimit, o.listener.CloseConns)
	defer limit.Stop()
	o.server.GracefulStop()
	<-o.served
}
