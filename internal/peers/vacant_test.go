package peers

import (
	"testing"

	"github.com/raftlock/raftlock/internal/bootstrap"
	"github.com/raftlock/raftlock/internal/command"
	"github.com/raftlock/raftlock/storage"
)

// listening is a stream of somebody who says one hello, and keeps the answer.
type listening struct {
	recited
	answer []byte
}

func (l *listening) Send(frame []byte) error {
	l.answer = frame
	return nil
}

// claimN2 says the hello of an empty n2. It takes only names to do so.
func claimN2(t *testing.T, n *testMember, incarnation uint64) bootstrap.Hello {
	t.Helper()
	b := besieged{n2: bootstrap.Hello{
		Protocol: bootstrap.NewestProtocol, Entries: int(command.NewestFormat), Target: "n1",
		Identity: storage.Identity{Name: "n2", Incarnation: incarnation, ClusterName: "c"},
	}}
	stream := &listening{recited: recited{frames: b.says(bootstrap.Asks)}}
	n.peers.Accept(stream)
	answer, err := bootstrap.DecodeHello(stream.answer)
	if err != nil {
		t.Error(err)
	}
	return answer
}

// An empty place has the incarnation 0. Who hears the numbers of the members can pose as one.
func TestHelloWithoutAnIncarnationIsNotTakenForTheNewMember(t *testing.T) {
	n := startMember(t, storage.NewMemoryStorage(), nil)
	n.addN2(t)
	if answer := claimN2(t, n, 0); answer.Refusal == nil || answer.Members != nil {
		t.Errorf("the answer is %+v", answer)
	}
}
