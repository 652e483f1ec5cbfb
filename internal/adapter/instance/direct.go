package instance

import (
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/grpcclient"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
)

// enableDirectCalls lets the host's client call the tunnel's service without gRPC while this instance leads.
func (in *Instance) enableDirectCalls(locks client.Client, service *lockservice.Service) {
	locks.(interface{ SetLocal(grpcclient.Local) }).SetLocal(grpcclient.Local{
		Address: in.address(), DefaultTTL: in.cfg.Node.Limits.DefaultTTL, Call: service.Direct(),
		IsLeader: func() bool {
			node := in.Node()
			return node != nil && node.IsLeader()
		},
	})
}
