package peers_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/cluster/bootstrap"
	"github.com/raftlock/raftlock/internal/model/command"
)

// A follower opens a stream to the leader, and is restarted with a newer build and another
// client address. The hello on that stream arrives after those of the new process.
func TestHelloFromBeforeARestartChangesNothing(t *testing.T) {
	for name, p := range map[string]purpose{"raft": {Frames: true}, "calls": {Calls: true}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c := newTrio(t)
				leader, follower := c.roles()
				p.Target = leader
				hello := c.outdatedHello(follower, p)
				wire := c.network.Transport("old")
				defer func() { _ = wire.Close() }()
				stream, err := wire.Dial(t.Context(), leader)
				if err != nil {
					t.Fatal(err)
				}
				<-time.After(time.Millisecond) // the leader accepts it
				c.restartServing(follower, "new:7001")
				<-time.After(2 * time.Second) // all streams come up
				if err := stream.Send(hello); err != nil {
					t.Fatal(err)
				}
				if _, err := stream.Recv(); err != nil {
					t.Fatalf("no answer: %v", err)
				}
				_ = stream.Close()
				<-time.After(3 * time.Second)

				if got := clientAddressAt(t, c.nodes[leader], follower); got != "new:7001" {
					t.Errorf("the leader says that %s serves clients at %q", follower, got)
				}
				share := &client.AcquireRequest{LockID: "a", ClientID: "me", RequestID: "r", Weight: 1, Limit: 2}
				if _, err := c.nodes[leader].Client().Acquire(t.Context(), share); err != nil {
					t.Errorf("all members are upgraded: %v", err)
				}
			})
		})
	}
}

// outdatedHello is a member's hello as the oldest build says it, with another client address.
func (c *trio) outdatedHello(name string, p purpose) []byte {
	c.t.Helper()
	said, _ := c.wires[name].hellos.Load(p)
	hello, err := bootstrap.DecodeHello(said.([]byte))
	if err != nil {
		c.t.Fatal(err)
	}
	hello.Entries, hello.ClientAddress = int(command.OldestFormat), "old:7001"
	b, err := hello.Encode()
	if err != nil {
		c.t.Fatal(err)
	}
	return b
}

// restartServing restarts a member. It tells its peers that it serves clients at serves.
func (c *trio) restartServing(name, serves string) {
	c.t.Helper()
	if err := c.nodes[name].Close(); err != nil {
		c.t.Fatal(err)
	}
	n, err := raftlock.Open(raftlock.Config{
		Name: name, InitialCluster: inMemory(), ClientAddress: serves, Logger: slog.New(slog.DiscardHandler),
		Storage: c.wires[name].disk.(*raftlock.MemoryStorage).Reopen(), Transport: c.network.Transport(name),
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = n.Close() })
	c.nodes[name] = n
}
