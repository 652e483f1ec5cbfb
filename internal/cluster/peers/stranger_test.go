package peers_test

import (
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/cluster/bootstrap"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
	"github.com/raftlock/raftlock/storage"
)

// answerTo says a hello to its target, and returns the answer.
func answerTo(t *testing.T, from raftlock.Transport, h *bootstrap.Hello) bootstrap.Hello {
	t.Helper()
	stream, err := from.Dial(t.Context(), h.Target)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = stream.Close() }()
	b, err := h.Encode()
	if err == nil {
		err = stream.Send(b)
	}
	if err == nil {
		b, err = stream.Recv()
	}
	if err != nil {
		t.Fatal(err)
	}
	answer, err := bootstrap.DecodeHello(b)
	if err != nil {
		t.Fatal(err)
	}
	return answer
}

// A stranger uses only its own name and address, so any server certificate of the CA would
// do. It asks a member that waits for its first start, and later says that it was added.
func TestStrangerLearnsNothingFromAMemberThatWaits(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		network := memnet.New()
		start := func(name string) *member {
			m := &member{name: name, addresses: inMemory(), disk: raftlock.NewMemoryStorage(), tap: &tap{Transport: network.Transport(name)}}
			m.start(t, slog.New(slog.DiscardHandler))
			t.Cleanup(func() { m.stop(t) })
			return m
		}
		n1, stranger := start("n1"), network.Transport("n9")
		defer func() { _ = stranger.Close() }()
		h := bootstrap.Hello{
			Protocol: bootstrap.NewestProtocol, Entries: 1, Target: "n1", Addresses: map[string]string{"n9": "n9"},
			Identity: storage.Identity{Name: "n9", ClusterName: "raftlock", Incarnation: 9},
		}
		heard := answerTo(t, stranger, &h).Incarnation

		start("n2")
		start("n3")
		pair(t, n1, "a")
		var err error
		if h.ClusterID, err = strconv.ParseUint(n1.node.ClusterID(), 16, 64); err != nil { // it is no secret
			t.Fatal(err)
		}
		h.Members = map[string]storage.MemberID{"n1": {NodeID: heard, Incarnation: heard}, "n9": {NodeID: 9, Incarnation: 9}}
		h.MembersAt, h.Frames = 1<<40, true
		if answer := answerTo(t, stranger, &h); answer.Refusal == nil {
			t.Errorf("n1 takes raft's messages from the stranger, and knows the members %v", answer.Initial)
		}
	})
}

// Each such hello makes a follower ask the leader, which asks all members.
func TestStrangerCausesFewQuestionsToTheLeader(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTrio(t)
		_, follower := c.roles()
		stranger := c.network.Transport("n9")
		defer func() { _ = stranger.Close() }()
		h := bootstrap.Hello{
			Protocol: bootstrap.NewestProtocol, Entries: 1, Target: follower,
			Identity: storage.Identity{Name: "n9", ClusterName: "raftlock", Incarnation: 9},
		}
		begun := time.Now()
		for range 20 {
			if r := answerTo(t, stranger, &h).Refusal; r == nil || !strings.Contains(r.Text, "is not another member") {
				t.Fatalf("the refusal is %+v", r)
			}
		}
		if took := time.Since(begun); took < time.Second {
			t.Errorf("the follower has asked 20 times in %v", took)
		}
	})
}
