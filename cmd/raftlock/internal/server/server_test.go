package server

import (
	"testing"

	"github.com/raftlock/raftlock/embed"
)

func TestOnlyKnownClientsMayChangeMembers(t *testing.T) {
	for name, s := range map[string]struct {
		serving Server
		want    bool
	}{
		"clients on this machine":     {Server{cfg: embed.Config{ListenClient: "127.0.0.1:7001"}}, true},
		"clients with certificates":   {Server{cfg: embed.Config{ListenClient: ":7001"}, client: tlsFlags{ca: "ca.pem"}}, true},
		"clients that anybody may be": {Server{cfg: embed.Config{ListenClient: ":7001"}, client: tlsFlags{cert: "node.pem"}}, false},
	} {
		if got := s.serving.trustsClients(); got != s.want {
			t.Errorf("%s may change the members: %t, want %t", name, got, s.want)
		}
	}
}
