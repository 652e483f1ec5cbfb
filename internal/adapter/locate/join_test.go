package locate

import (
	"net"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestOwnHostIsThatOfTheRoute(t *testing.T) {
	if socket, err := net.ListenPacket("udp", "127.0.0.1:0"); err == nil {
		defer socket.Close()
	} else if testsize.Windows {
		t.Skipf("Wine 8 lacks an option that Go sets on UDP sockets: %v", err)
	}
	if host, sure := OwnHost(t.Context(), []string{testport.Reserve(t)}); host != "127.0.0.1" || sure {
		t.Errorf("%q, %v", host, sure)
	}
}

func TestOwnHostIsNotGuessedAmongSeveral(t *testing.T) {
	for ips, want := range map[string]string{
		"127.0.0.1 fe80::1 192.0.2.1 2001:db8::1": "192.0.2.1", "::1 2001:db8::1": "2001:db8::1", "192.0.2.1 192.0.2.2": "", "127.0.0.1": "",
	} {
		var own []net.Addr
		for ip := range strings.FieldsSeq(ips) {
			own = append(own, &net.IPNet{IP: net.ParseIP(ip)})
		}
		if got := onlyHost(own); got != want {
			t.Errorf("%s: %q", ips, got)
		}
	}
}

func TestOwnHostPrefersARouteToAnotherMachine(t *testing.T) {
	routes := map[string]string{"self": "127.0.0.1", "other": "192.0.2.1", "v6": "2001:db8::1"}
	for addrs, want := range map[string]string{
		"self unrouted other": "192.0.2.1", "other self": "192.0.2.1", "self unrouted": "127.0.0.1", "unrouted": "", "other v6": "2001:db8::1",
	} {
		if got := routedHost("2001:db8::1", strings.Fields(addrs), func(addr string) string { return routes[addr] }); got != want {
			t.Errorf("%s: got %q, want %q", addrs, got, want)
		}
	}
}
