package peers_test

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/cluster/bootstrap"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
	"github.com/raftlock/raftlock/storage"
)

// holdAtChange is a log. Until it is closed, it stops its member at a change of the members.
type holdAtChange chan struct{}

func (holdAtChange) Enabled(context.Context, slog.Level) bool { return true }
func (h holdAtChange) WithAttrs([]slog.Attr) slog.Handler     { return h }
func (h holdAtChange) WithGroup(string) slog.Handler          { return h }

func (h holdAtChange) Handle(_ context.Context, r slog.Record) error {
	for a := range r.Attrs {
		if a.Key == "changed" {
			<-h
		}
	}
	return nil
}

// startOn starts a member that ends with the test.
func startOn(t *testing.T, network *memnet.Network, name string, disk raftlock.Storage, addresses map[string]string, log *slog.Logger) *member {
	m := &member{name: name, addresses: addresses, disk: disk, tap: &tap{Transport: network.Transport(name)}}
	m.start(t, log)
	t.Cleanup(func() { _ = m.node.Close() })
	return m
}

// The founder of a grown cluster restarts with a damaged snapshot, so it applies its whole log
// again. At the beginning of that log it is alone. Another cluster that dials it then must not end it.
func TestFounderThatAppliesItsOldLogIsNoSecondCluster(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		network, quiet := memnet.New(), slog.New(slog.DiscardHandler)
		both := map[string]string{"n1": "n1", "n2": "n2"}
		dir := t.TempDir()
		disk := func() raftlock.Storage {
			store, err := walstore.Open(walstore.Config{Dir: dir})
			if err != nil {
				t.Fatal(err)
			}
			return store
		}
		n1 := startOn(t, network, "n1", disk(), map[string]string{"n1": "n1"}, quiet)
		<-n1.node.Ready()
		if err := n1.node.AddMember(t.Context(), "n2", "n2"); err != nil {
			t.Fatal(err)
		}
		<-startOn(t, network, "n2", raftlock.NewMemoryStorage(), both, quiet).node.Ready()
		time.Sleep(5 * time.Second) // n2 gets its vote
		pair(t, n1, "a")
		n1.stop(t)
		snapshots, _ := filepath.Glob(filepath.Join(dir, "snapshots", "*.snap"))
		if len(snapshots) != 1 || os.Truncate(snapshots[0], 10) != nil {
			t.Fatalf("cannot damage the only snapshot of %v", snapshots)
		}

		hold, stranger := make(holdAtChange), network.Transport("n9")
		defer func() { _ = stranger.Close() }()
		n1 = startOn(t, network, "n1", disk(), both, slog.New(hold))
		synctest.Wait()
		answerTo(t, stranger, &bootstrap.Hello{
			Protocol: bootstrap.NewestProtocol, Entries: 1, Target: "n1", MembersAt: 9,
			Identity: storage.Identity{
				Name: "n9", ClusterName: "raftlock", ClusterID: 8, Incarnation: 9, Started: true,
				Members: map[string]storage.MemberID{"n1": {NodeID: 8, Incarnation: 8}, "n9": {NodeID: 9, Incarnation: 9}},
			},
		})
		synctest.Wait()
		close(hold)
		select {
		case <-n1.node.Ready():
			pair(t, n1, "b")
		case <-n1.node.Done():
			t.Errorf("the founder has ended: %v", n1.node.Err())
		}
	})
}

// n2 was replaced. n1 restarts, and its log takes some seconds to apply. At the beginning of that
// log, n2 has its old disk. That must not end the new n2: n1 will know better in a moment.
func TestNewcomerWaitsForAMemberThatAppliesItsOldLog(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		network, quiet := memnet.New(), slog.New(slog.DiscardHandler)
		both := map[string]string{"n1": "n1", "n2": "n2"}
		disk := raftlock.NewMemoryStorage()
		n1, n2 := startOn(t, network, "n1", disk, both, quiet), startOn(t, network, "n2", raftlock.NewMemoryStorage(), both, quiet)
		<-n2.node.Ready()
		time.Sleep(time.Second) // the links come up
		if err := n1.node.ReplaceMember(t.Context(), "n2"); err != nil {
			t.Fatal(err)
		}
		_ = n2.node.Close() // it may have ended already
		n1.stop(t)

		hold := make(holdAtChange)
		startOn(t, network, "n1", disk.Reopen(), both, slog.New(hold))
		n2 = startOn(t, network, "n2", raftlock.NewMemoryStorage(), both, quiet)
		time.Sleep(2 * time.Second)
		close(hold)
		select {
		case <-n2.node.Ready():
			pair(t, n2, "a")
		case <-n2.node.Done():
			t.Errorf("the new member has ended: %v", n2.node.Err())
		}
	})
}
