package connmem

import (
	"io"
	"net"
	"testing"
)

// remote is a script with an address.
type remote struct {
	script
	host byte
}

func (r *remote) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, r.host)} }

// shake returns a handshake in which size bytes have arrived, and whether there was room for them.
func shake(budget *Budget, host byte, size int) (*Handshake, bool) {
	r := &remote{host: host}
	r.bytes.Write(make([]byte, size))
	h := budget.Handshake(r)
	_, err := io.Copy(io.Discard, h)
	return h, err == nil
}

// A stranger needs no certificate to begin large handshakes, and never has to end them.
func TestOneHostLeavesRoomForTheLargeHandshakesOfOthers(t *testing.T) {
	const large = 2 * usualHandshake
	budget := newBudget(16<<20, nil)
	var stalled []*Handshake
	for range 100 {
		if h, ok := shake(budget, 1, large); ok {
			stalled = append(stalled, h)
		} else {
			defer h.End()
		}
	}
	if n := int64(len(stalled)); n == 0 || n*parsed*(large-usualHandshake) > budget.limit/2 {
		t.Errorf("the stranger has %d handshakes", n)
	}
	if _, ok := shake(budget, 2, large); !ok {
		t.Error("there is no room for another host")
	}
	for _, h := range stalled {
		h.End()
	}
	if _, ok := shake(budget, 1, 4*large); !ok {
		t.Error("handshakes count after their end")
	}
}

func TestLargeHandshakesOfManyHostsAreBounded(t *testing.T) {
	budget := newBudget(16<<20, nil)
	var cost int64
	for host := range byte(100) {
		if _, ok := shake(budget, host, 2*usualHandshake); ok {
			cost += parsed * usualHandshake
		}
	}
	if cost > budget.limit/2 || cost < budget.limit/4 {
		t.Errorf("they take %d bytes beside a budget of %d", cost, budget.limit)
	}
}
