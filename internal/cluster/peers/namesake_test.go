package peers_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
)

// openServing starts a member on an empty disk. It tells its peers that it serves clients at serves.
func openServing(t *testing.T, name, serves string, addresses map[string]string, wire raftlock.Transport) *raftlock.Node {
	t.Helper()
	n, err := raftlock.Open(raftlock.Config{
		Name: name, InitialCluster: addresses, ClientAddress: serves,
		Storage: raftlock.NewMemoryStorage(), Transport: wire, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// clientAddressAt is where a member says that another one serves clients.
func clientAddressAt(t *testing.T, asked *raftlock.Node, name string) string {
	t.Helper()
	members, err := asked.Members(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range members {
		if m.Name == name {
			return m.ClientAddress
		}
	}
	t.Fatalf("%s is not among %+v", name, members)
	return ""
}

// Another cluster has an n1 too, and adds an n4 with the address of ours. Our n4 cannot tell
// the two clusters apart until it has joined.
func TestNewMemberKeepsNoClientAddressOfAnotherCluster(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTrio(t)
		other := openServing(t, "n1", "other:7001", map[string]string{"n1": "other"}, c.network.Transport("other"))
		<-other.Ready()
		if err := other.AddMember(t.Context(), "n4", "n4"); err != nil {
			t.Fatal(err)
		}
		if err := c.nodes["n1"].Close(); err != nil {
			t.Fatal(err)
		}
		addresses := inMemory()
		addresses["n4"] = "n4"
		n4 := openServing(t, "n4", "", addresses, c.network.Transport("n4"))
		<-time.After(3 * time.Second) // the other cluster dials it
		if err := c.nodes["n2"].AddMember(t.Context(), "n4", "n4"); err != nil {
			t.Fatal(err)
		}
		<-n4.Ready()
		if got := clientAddressAt(t, n4, "n1"); got != "" {
			t.Errorf("n4 says that n1 serves clients at %q", got)
		}
	})
}

// lateAnswer is a transport that keeps back the answer to one hello.
type lateAnswer struct {
	raftlock.Transport
	next chan chan struct{} // the next stream takes one, and sends when that is closed
}

func (l *lateAnswer) Serve(accept func(raftlock.PeerStream)) error {
	return l.Transport.Serve(func(s raftlock.PeerStream) {
		select {
		case until := <-l.next:
			accept(heldStream{s, until})
		default:
			accept(s)
		}
	})
}

type heldStream struct {
	raftlock.PeerStream
	until chan struct{}
}

func (s heldStream) Send(frame []byte) error {
	<-s.until
	return s.PeerStream.Send(frame)
}

// n1 accepts the hello of n3, and n3 is replaced before the answer has left.
func TestMemberThatIsReplacedInItsHandshakeIsNotItsSuccessor(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		network, until := memnet.New(), make(chan struct{})
		late, old := &lateAnswer{network.Transport("n1"), make(chan chan struct{}, 1)}, &wiretap{Transport: network.Transport("n3")}
		n1 := openServing(t, "n1", "", inMemory(), late)
		openServing(t, "n2", "", inMemory(), network.Transport("n2"))
		n3 := openServing(t, "n3", "old:7001", inMemory(), old)
		<-n3.Ready()
		<-time.After(time.Second) // all streams come up
		if err := n3.Close(); err != nil {
			t.Fatal(err)
		}
		<-time.After(2 * time.Second) // the others have a leader

		late.next <- until
		wire := network.Transport("old")
		defer func() { _ = wire.Close() }()
		stream, err := wire.Dial(t.Context(), "n1")
		if err != nil {
			t.Fatal(err)
		}
		hello, _ := old.hellos.Load(purpose{Target: "n1", Calls: true})
		if err := stream.Send(hello.([]byte)); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Millisecond)
		if err := n1.ReplaceMember(t.Context(), "n3"); err != nil {
			t.Error(err)
		}
		<-openServing(t, "n3", "new:7001", inMemory(), network.Transport("n3")).Ready()
		<-time.After(time.Second)
		close(until)

		if _, err := stream.Recv(); err != nil {
			t.Fatalf("no answer: %v", err)
		}
		open := time.AfterFunc(time.Minute, func() { _ = stream.Close() })
		if _, _ = stream.Recv(); !open.Stop() {
			t.Error("n1 still takes calls from the old n3")
		}
		if got := clientAddressAt(t, n1, "n3"); got != "new:7001" {
			t.Errorf("n1 says that n3 serves clients at %q", got)
		}
	})
}

// The address that our n4 has for n1 is outdated. Now the n1 of another cluster is there, and
// waits for its first start. Our n4 asks it before it joins.
func TestNewMemberKeepsNoClientAddressThatAnotherClusterAnswers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTrio(t)
		if err := c.nodes["n1"].AddMember(t.Context(), "n4", "n4"); err != nil {
			t.Fatal(err)
		}
		if err := c.nodes["n1"].Close(); err != nil {
			t.Fatal(err)
		}
		theirs := map[string]string{"n1": "n1", "n2": "other2", "n3": "other3", "n4": "other4"}
		openServing(t, "n1", "other:7001", theirs, c.network.Transport("n1"))
		addresses := inMemory()
		addresses["n4"] = "n4"
		n4 := openServing(t, "n4", "", addresses, c.network.Transport("n4"))
		<-n4.Ready()
		if got := clientAddressAt(t, n4, "n1"); got != "" {
			t.Errorf("n4 says that n1 serves clients at %q", got)
		}
	})
}
