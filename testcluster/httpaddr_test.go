package testcluster_test

import (
	"context"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

func TestAddressesAreOfTCP(t *testing.T) {
	testsize.FullOnly(t)
	wantTCP := func(t *testing.T, addr any, want string) {
		if tcp, ok := addr.(*net.TCPAddr); !ok || tcp.String() != want {
			t.Errorf("got %T %v, want the TCP address %s", addr, addr, want)
		}
	}
	running(1, func(ctx context.Context, p *testcluster.Process) error {
		wantTCP(t, p.Listener().Addr(), p.Addr())
		server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			wantTCP(t, r.Context().Value(http.LocalAddrContextKey), p.Addr())
		})}
		go server.Serve(p.Listener())
		defer server.Close()
		answer, err := p.HTTPClient().Get("http://" + p.Listener().Addr().String())
		if err != nil {
			return err
		}
		_ = answer.Body.Close()
		return lead(ctx, p)
	})(t)
}
