package peers

import (
	"context"
	"errors"
	"maps"
	"testing"

	"github.com/raftlock/raftlock/internal/cluster/bootstrap"
	"github.com/raftlock/raftlock/storage"
)

// Whoever can open a connection to a member can say that the cluster knows it with
// another disk, or has removed it. A member that holds data asks the others itself, and
// believes what they answer at the addresses that it knows.
func TestNoHelloEndsAMemberThatHoldsData(t *testing.T) {
	b := newBesieged(t)
	mine := b.node.bootstrap.Hello("n2", bootstrap.Asks)
	for name, forge := range map[string]func(*bootstrap.Hello){
		"another disk": func(h *bootstrap.Hello) { h.Members["n1"] = storage.MemberID{NodeID: 5, Incarnation: 5} },
		"replaced": func(h *bootstrap.Hello) {
			h.Members["n1"], h.MembersAt = storage.MemberID{NodeID: 5, Incarnation: 5}, h.MembersAt+1
		},
		"removed": func(h *bootstrap.Hello) { delete(h.Members, "n1"); h.MembersAt++ },
	} {
		t.Run(name, func(t *testing.T) {
			h := b.n2
			h.Members, h.MembersAt = maps.Clone(mine.Members), mine.MembersAt
			forge(&h)
			said, err := h.Encode()
			if err != nil {
				t.Fatal(err)
			}
			b.node.peers.Accept(&recited{frames: [][]byte{said}})
			b.requireService(t)
		})
	}
}

// wrongCertificate is a stream of somebody whose certificate is good for another host.
type wrongCertificate struct {
	recited
	asked string
	heard [][]byte
}

func (w *wrongCertificate) SpeaksFor(_, addr string) error {
	w.asked = addr
	return errors.New("certificate is valid for web-1, not somewhere")
}

func (w *wrongCertificate) Send(frame []byte) error {
	w.heard = append(w.heard, frame)
	return nil
}

// Clients may have certificates of the same authority. With one of these nobody is a
// member, nor learns the numbers by which members know each other.
func TestCertificateMustBeThatOfTheMember(t *testing.T) {
	b := newBesieged(t)
	stream := &wrongCertificate{recited: recited{frames: b.says(bootstrap.SendsRaft)}}
	b.node.peers.Accept(stream)
	if stream.asked != "somewhere" || len(stream.heard) != 1 {
		t.Fatalf("asked for %q, %d answers", stream.asked, len(stream.heard))
	}
	answer, err := bootstrap.DecodeHello(stream.heard[0])
	if err != nil || answer.Refusal == nil || answer.ClusterID != 0 || answer.Members != nil {
		t.Errorf("the answer is %+v, %v", answer, err)
	}
	mine := b.node.bootstrap.Hello("n2", bootstrap.Asks)
	if err := mine.CheckAnswer(&answer, "n2"); !errors.Is(err, bootstrap.ErrRefused) {
		t.Errorf("the peer takes it for %v", err)
	}
}

// Nor does it help a client to say that it is somebody unknown, with or without an address.
func TestCertificateOfAStrangerOpensNothing(t *testing.T) {
	b := newBesieged(t)
	n := startMember(t, storage.NewMemoryStorage(), nil)
	for name, address := range map[string]string{"nowhere": "", "at its own host": "web-1:7101"} {
		h := b.n2
		h.Name, h.Incarnation, h.ClusterID, h.MembersAt = "n9", 9, 5, 1<<40
		h.Members = map[string]storage.MemberID{"n1": {NodeID: 8, Incarnation: 8}, "n9": {NodeID: 9, Incarnation: 9}}
		h.Addresses = map[string]string{"n9": address}
		said, err := h.Encode()
		if err != nil {
			t.Fatal(err)
		}
		stream := &wrongCertificate{recited: recited{frames: [][]byte{said}}}
		n.peers.Accept(stream)
		answer, err := bootstrap.DecodeHello(stream.heard[0])
		if err != nil || answer.Refusal == nil || answer.Members != nil {
			t.Errorf("%s: the answer is %+v, %v", name, answer, err)
		}
		if err := n.life.Ctx.Err(); err != nil {
			t.Fatalf("%s: the member has ended: %v", name, context.Cause(n.life.Ctx))
		}
	}
}
