package lockservice_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/testcluster"
)

// doorman gives every right to calls with the header "pass", and notes the methods.
type doorman struct {
	mu    sync.Mutex
	asked []string
}

func (d *doorman) authorize(ctx context.Context, call access.Call) (access.Rights, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.asked = append(d.asked, call.Method)
	if len(metadata.ValueFromIncomingContext(ctx, "pass")) == 0 {
		return access.Rights{}, errors.New("secret reason")
	}
	return access.Rights{Identity: "root", Lock: []string{"*"}, Force: []string{"*"}, Administer: true}, nil
}

func (d *doorman) take() (asked []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	asked, d.asked = d.asked, nil
	return asked
}

// invoke calls any method, unary or stream, and reads its first answer.
func invoke(ctx context.Context, conn *grpc.ClientConn, method string, request proto.Message) (metadata.MD, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return nil, err
	}
	_, _ = stream.SendMsg(request), stream.CloseSend() // RecvMsg tells what went wrong
	err = stream.RecvMsg(new(emptypb.Empty))
	header, _ := stream.Header()
	return metadata.Join(header, stream.Trailer()), err
}

// Whoever adds a method or a service to the server must give it a rule in package guard.
func TestEveryMethodHasARule(t *testing.T) {
	cluster := testcluster.New(t, 1)
	for name, serverOf := range map[string]func(*lockservice.Service) *grpc.Server{
		"the member's server": func(s *lockservice.Service) *grpc.Server {
			server := lockservice.NewServer(s, nil)
			s.RegisterStream(server)
			return server
		},
		"a host's server": func(s *lockservice.Service) *grpc.Server {
			server := grpc.NewServer()
			s.Register(server)
			return server
		},
	} {
		t.Run(name, func(t *testing.T) {
			door, cfg := &doorman{}, at(cluster, 0)
			cfg.Gate, cfg.Members = guard.NewGate(door.authorize, nil), &register{}
			server, listener := serverOf(lockservice.New(cfg)), bufconn.Listen(1<<16)
			var serving sync.WaitGroup
			serving.Go(func() { _ = server.Serve(listener) })
			defer serving.Wait()
			defer server.Stop()
			conn, err := grpc.NewClient("passthrough:///member", grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			methods := 0
			for service, info := range server.GetServiceInfo() {
				for _, m := range info.Methods {
					methods++
					checkGuarded(t, conn, door, "/"+service+"/"+m.Name)
				}
			}
			if methods < 16 {
				t.Errorf("the server has only %d methods", methods)
			}
		})
	}
}

func checkGuarded(t *testing.T, conn *grpc.ClientConn, door *doorman, method string) {
	t.Helper()
	notUTF8 := wrapperspb.Bytes([]byte{0xff})
	foreign := metadata.AppendToOutgoingContext(within(t), lockservice.ClusterHeader, "another")
	for _, request := range []proto.Message{new(emptypb.Empty), notUTF8} {
		told, err := invoke(foreign, conn, method, request)
		want := "permission denied: this member does not accept the caller: its audit log says why"
		if st := status.Convert(err); st.Code() != codes.PermissionDenied || st.Message() != want {
			t.Errorf("%s answers an unknown caller with %v", method, err)
		}
		if len(told.Get(lockservice.ClusterHeader))+len(told.Get(lockservice.LeaderHeader)) > 0 {
			t.Errorf("%s tells an unknown caller %v", method, told)
		}
		if asked := door.take(); !slices.Equal(asked, []string{method}) {
			t.Errorf("for %s, Authorize was asked about %v", method, asked)
		}
	}
	_, err := invoke(metadata.AppendToOutgoingContext(within(t), "pass", "yes"), conn, method, new(emptypb.Empty))
	if status.Code(err) == codes.PermissionDenied {
		t.Errorf("a caller with all rights is refused: %v", err)
	}
	door.take()
}
