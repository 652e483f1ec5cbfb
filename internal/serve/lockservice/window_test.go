package lockservice_test

import (
	"testing"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
)

// gRPC confirms requests after a quarter of the window. With a larger one, the memory budget
// would count answered requests, and close the connections of idle clients.
func TestHostCannotChangeTheWindow(t *testing.T) {
	for want, gate := range map[uint32]*guard.Gate{256 << 10: nil, 64 << 10: guard.NewGate(new(doorman).authorize, nil)} {
		host := []grpc.ServerOption{grpc.InitialWindowSize(16 << 20)}
		d := openDeskWith(t, lockservice.Config{Client: &fake{}, Cluster: none, Leader: nobody, Gate: gate}, host)
		conn, err := d.listener.Dial()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		first, err := http2.NewFramer(conn, conn).ReadFrame()
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := first.(*http2.SettingsFrame).Value(http2.SettingInitialWindowSize); got != want {
			t.Errorf("the window is %d, want %d", got, want)
		}
	}
}
