package embed

import (
	"context"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
)

// membership shows a node to the service of the members.
type membership struct {
	node func() (*raftlock.Node, error)
}

var _ lockservice.Membership = membership{}

func (m membership) List(ctx context.Context) ([]lockservice.Member, error) {
	var members []raftlock.Member
	err := m.atNode(func(n *raftlock.Node) (err error) {
		members, err = n.Members(ctx)
		return err
	})
	if err != nil {
		return nil, err
	}
	list := make([]lockservice.Member, len(members))
	for i, one := range members {
		list[i] = lockservice.Member{
			Name: one.Name, PeerAddress: one.PeerAddress, ClientAddress: one.ClientAddress,
			Leader: one.Leader, Voter: one.Voter,
		}
	}
	return list, nil
}

func (m membership) Add(ctx context.Context, name, peerAddress string) error {
	return m.atNode(func(n *raftlock.Node) error { return n.AddMember(ctx, name, peerAddress) })
}

func (m membership) Remove(ctx context.Context, name string) error {
	return m.atNode(func(n *raftlock.Node) error { return n.RemoveMember(ctx, name) })
}

func (m membership) Replace(ctx context.Context, name string) error {
	return m.atNode(func(n *raftlock.Node) error { return n.ReplaceMember(ctx, name) })
}

func (m membership) Transfer(ctx context.Context, name string) error {
	return m.atNode(func(n *raftlock.Node) error { return n.TransferLeadership(ctx, name) })
}

func (m membership) atNode(call func(*raftlock.Node) error) error {
	node, err := m.node()
	if err != nil {
		return err
	}
	return call(node)
}
