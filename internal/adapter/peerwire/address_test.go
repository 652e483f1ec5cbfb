package peerwire

import (
	"net"
	"strings"
	"testing"
)

func TestBadAddressRefusesHostsThatCannotExist(t *testing.T) {
	label := strings.Repeat("a", 63)
	for bad, hosts := range map[bool][]string{
		false: {"", "10.0.0.1", "::1", "fe80::1%eth0", "n1", "N-1.example.com.", "app_db_1", "1.example", "3f2a", label + ".com"},
		true:  {" n1", "n 1", "n1\n", "a..b", ".", ".a", "a/b", "n2=host", "*.example", "10.0.0.256", "10.0.1", "::g", label + "a", strings.Repeat(label+".", 4)},
	} {
		for _, host := range hosts {
			if why := new(Transport).BadAddress(net.JoinHostPort(host, "7101")); (why != "") != bad {
				t.Errorf("host %q: the refusal is %q", host, why)
			}
		}
	}
}

// net.FileConn returns such a connection if the peer has reset it before the host handed it over.
func TestPlainSocketWithoutAnAddressIsAdmitted(t *testing.T) {
	server := build(Config{}, defaultLimits)
	defer server.Close()
	if _, err := server.admit(&net.TCPConn{}, true); err != nil {
		t.Error(err)
	}
}
