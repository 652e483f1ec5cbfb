package raftlock

import (
	"context"
	"errors"
	"log/slog"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/storage"
)

// What no leader would take is refused by the member that is asked, and not sent: it may
// be megabytes long.
func TestInvalidCallIsRefusedWithoutALeader(t *testing.T) {
	n, err := Open(Config{
		Name: "n1", Storage: storage.NewMemoryStorage(), Transport: nowhere{}, RequestTimeout: 10 * time.Millisecond,
		InitialCluster: map[string]string{"n1": "here", "n2": "there", "n3": "there too"},
	})
	if err != nil {
		t.Fatal(err)
	}
	_, err = n.Client().Acquire(t.Context(), &client.AcquireRequest{
		LockID: "a", ClientID: "me", Metadata: map[string]string{"k": strings.Repeat("v", 1<<20)},
	})
	if !errors.Is(err, client.ErrInvalidArgument) {
		t.Errorf("%v", err)
	}
	if err := n.Close(); err != nil {
		t.Error(err)
	}
}

type panickingTransport struct{ nowhere }

func (panickingTransport) Dial(context.Context, string) (PeerStream, error) { panic("of the host") }

type panickingStorage struct{ Storage }

func (panickingStorage) Bootstrap(Identity) error { panic("of the host") }

func TestPanicDuringTheFirstStartEndsOnlyTheMember(t *testing.T) {
	for name, cfg := range map[string]Config{
		"transport": {Storage: storage.NewMemoryStorage(), Transport: panickingTransport{}, InitialCluster: map[string]string{"n1": "a", "n2": "b"}},
		"storage":   {Storage: panickingStorage{storage.NewMemoryStorage()}, Transport: nowhere{}, InitialCluster: map[string]string{"n1": "a"}},
	} {
		t.Run(name, func(t *testing.T) {
			cfg.Name = "n1"
			n, err := Open(cfg)
			if err != nil {
				t.Fatal(err)
			}
			<-n.Done()
			if err := n.Err(); err == nil || !strings.Contains(err.Error(), "of the host") {
				t.Errorf("the member has ended with %v", err)
			}
			_ = n.Close() // it has ended
		})
	}
}

// The time that a call waits for the first start counts against RequestTimeout, over all attempts.
func TestCallBeforeTheFirstStartEndsWithTheRequestTimeout(t *testing.T) {
	for _, limit := range []time.Duration{time.Second, 8 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			n, err := Open(Config{
				Name: "n1", Storage: storage.NewMemoryStorage(), Transport: nowhere{}, RequestTimeout: limit,
				InitialCluster: map[string]string{"n1": "a", "n2": "b", "n3": "c"},
			})
			if err != nil {
				t.Fatal(err)
			}
			begun := time.Now()
			_, err = n.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me"})
			if took := time.Since(begun); !errors.Is(err, client.ErrLeaderUnavailable) || took != limit {
				t.Errorf("a call that has %v ends after %v with %v", limit, took, err)
			}
			if err := n.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

// nowhere is a transport that reaches nobody.
type nowhere struct{}

func (nowhere) Serve(func(PeerStream)) error { return nil }

func (nowhere) Dial(context.Context, string) (PeerStream, error) {
	return nil, errors.New("nobody is there")
}

func (nowhere) Close() error { return nil }

// unanswered is a transport whose dials hang, as if the other machines were off.
type unanswered struct{ nowhere }

func (unanswered) Dial(ctx context.Context, _ string) (PeerStream, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// embed.Start puts this text into its error. Its deadline may come before the dial's.
func TestFirstStartNamesMembersThatAreSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, err := Open(Config{
			Name: "n1", Storage: storage.NewMemoryStorage(), Transport: unanswered{},
			InitialCluster: map[string]string{"n1": "a", "n2": "b", "n3": "c"},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		for _, want := range []string{"n2 (b: no answer yet), n3 (c: no answer yet)", "n2 (b: no answer), n3 (c: no answer)"} {
			time.Sleep(startup.GreetLimit * 3 / 4)
			if health, _ := n.Client().Health(t.Context(), &client.HealthRequest{}); !strings.HasSuffix(health.Message, want) {
				t.Errorf("health says %q, want %q", health.Message, want)
			}
		}
	})
}

// A member that is alone asks nobody. It must still say why it does not start.
func TestMemberThatIsAloneNamesItsObstacle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := storage.NewMemoryStorage()
		three := map[string]storage.MemberID{"n1": {NodeID: 1, Incarnation: 1}, "n2": {NodeID: 2, Incarnation: 2}, "n3": {NodeID: 3, Incarnation: 3}}
		id := Identity{Name: "n1", ClusterName: defaultClusterName, Incarnation: 1, Forgotten: []Identity{{ClusterID: 7, Members: three}}}
		_, err := disk.Load()
		if err := errors.Join(err, disk.SaveIdentity(id)); err != nil {
			t.Fatal(err)
		}
		n, err := Open(Config{Name: "n1", Storage: disk.Reopen()})
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		time.Sleep(time.Second)
		if health, _ := n.Client().Health(t.Context(), &client.HealthRequest{}); !strings.Contains(health.Message, "restore those") {
			t.Errorf("health says %q", health.Message)
		}
	})
}

// Who starts one member of three asks the others at every tick, and is told once a
// minute why it is alone.
func TestAbsentMembersAreLoggedOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		n, err := Open(Config{
			Name: "n1", InitialCluster: map[string]string{"n1": "a", "n2": "b", "n3": "c"},
			Storage: storage.NewMemoryStorage(), Transport: nowhere{}, Logger: slog.New(slog.NewTextHandler(&log, nil)),
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(150 * time.Second)
		if err := n.Close(); err != nil {
			t.Error(err)
		}
		for _, peer := range []string{"n2", "n3"} {
			if got := strings.Count(log.String(), "peer="+peer); got != 3 {
				t.Errorf("%d lines about %s in 150 s", got, peer)
			}
		}
	})
}

// openAlone opens a cluster of one, and closes it when the test ends.
func openAlone(t *testing.T, disk storage.Storage) *Node {
	t.Helper()
	n, err := Open(Config{Name: "n1", Storage: disk, Transport: nowhere{}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	<-n.Ready()
	return n
}

// A new member may come as soon as AddMember has returned. The handshake must know it by then.
func TestChangeIsKnownWhenAnswered(t *testing.T) {
	n := openAlone(t, storage.NewMemoryStorage())
	known := func() bool {
		_, ok := n.bootstrap.Hello("n2", startup.Asks).Members["n2"]
		return ok
	}
	for i := range 300 {
		if err := n.AddMember(t.Context(), "n2", "somewhere"); err != nil {
			t.Fatal(err)
		}
		added := known()
		if err := n.RemoveMember(t.Context(), "n2"); err != nil {
			t.Fatal(err)
		}
		if removed := !known(); !added || !removed {
			t.Fatalf("round %d: answered, and not known: added %t, removed %t", i, added, removed)
		}
	}
}

// A peer's stream may ask the loop something while the member ends. The end waits for that
// stream, so the question must not wait for the end.
func TestOffersDoNotHoldUpTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := openAlone(t, storage.NewMemoryStorage())
		leave := make(chan struct{})
		defer close(leave)
		n.loop.Do(func(*replica.Replica) { <-leave }) // the last turn
		synctest.Wait()
		answer := make(chan error, 1)
		go func() {
			_, err := n.loop.LookInOrder((*replica.Replica).Status)
			answer <- err
		}()
		synctest.Wait()
		n.life.End(ErrClosed)
		synctest.Wait()
		select {
		case err := <-answer:
			if !errors.Is(err, ErrClosed) {
				t.Error(err)
			}
		default:
			t.Error("the question waits for the member's end")
		}
	})
}

// After a restart, answers to calls from before must not be taken for answers to new ones.
func TestNumbersOfForwardedCallsBeginAtRandom(t *testing.T) {
	n := openAlone(t, storage.NewMemoryStorage())
	one, other := n.replicaConfig(nil, &startup.Recovered{}).Seed, n.replicaConfig(nil, &startup.Recovered{}).Seed
	if apart := one - other; apart < 1<<24 || -apart < 1<<24 {
		t.Errorf("the numbers of two starts begin at %d and %d", one, other)
	}
}

// bornDisk is the disk of n1 when cluster 0xc1 has just been made, of these members.
func bornDisk(t *testing.T, members map[string]storage.MemberID) *storage.MemoryStorage {
	t.Helper()
	disk := storage.NewMemoryStorage()
	if _, err := disk.Load(); err != nil {
		t.Fatal(err)
	}
	id := storage.Identity{Name: "n1", ClusterName: "c", Incarnation: 1}
	if err := disk.SaveIdentity(id); err != nil {
		t.Fatal(err)
	}
	id.ClusterID, id.Members = 0xc1, members
	if err := disk.Bootstrap(id); err != nil {
		t.Fatal(err)
	}
	return disk
}

// storedDisk is a disk with the sample table as its snapshot, as a member of
// cluster 0xc1 left it; change spoils what the snapshot says of itself.
func storedDisk(t *testing.T, change func(*snapshot.Header)) *storage.MemoryStorage {
	t.Helper()
	disk := bornDisk(t, map[string]storage.MemberID{"n1": {NodeID: 1, Incarnation: 1}})
	s := snapshotOf(sampleTable())
	meta := s.header.Meta()
	var entries []*raftpb.Entry
	for index := uint64(2); index <= 78; index++ {
		entries = append(entries, &raftpb.Entry{Term: new(uint64(5)), Index: new(index)})
	}
	if err := disk.Append(&raftpb.HardState{Term: new(uint64(5)), Vote: new(uint64(1)), Commit: new(uint64(78))}, entries); err != nil {
		t.Fatal(err)
	}
	change(&s.header)
	sink, err := disk.CreateSnapshot(meta)
	if err == nil {
		err = s.view.WriteSnapshot(sink, s.header)
	}
	if err == nil {
		err = sink.Commit(t.Context())
	}
	if err == nil {
		err = disk.SaveSnapshot(meta)
	}
	if err != nil {
		t.Fatal(err)
	}
	return disk
}

// recalledFrom opens a member on such a disk.
func recalledFrom(t *testing.T, change func(*snapshot.Header)) error {
	t.Helper()
	n, err := Open(Config{Name: "n1", ClusterName: "c", Storage: storedDisk(t, change).Reopen(), Transport: nowhere{}})
	if err != nil {
		return err
	}
	return n.Close()
}

// What a member cannot go on from is refused at its start, with the right error.
func TestSnapshotsThatAreRefusedAtTheStart(t *testing.T) {
	for what, c := range map[string]struct {
		change func(*snapshot.Header)
		want   error
	}{
		"as it should be":           {func(*snapshot.Header) {}, nil},
		"entries of a newer format": {func(h *snapshot.Header) { h.Format = command.NewestFormat + 1 }, ErrUnknownFormat},
		"of another cluster":        {func(h *snapshot.Header) { h.Cluster = 0xc2 }, storage.ErrCorrupt},
		"of another entry":          {func(h *snapshot.Header) { h.Index++ }, storage.ErrCorrupt},
	} {
		if err := recalledFrom(t, c.change); !errors.Is(err, c.want) || (c.want == nil) != (err == nil) {
			t.Errorf("%s: %v, want %v", what, err, c.want)
		}
	}
}

// A member that starts from a snapshot, and later gets the leader's, keeps one table and not two.
func TestReplacedTableLeavesMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := storage.NewMemoryStorage()
		first, err := Open(Config{Name: "n1", Storage: disk, Snapshots: Snapshots{MinLogBytes: 1 << 10}})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 20 {
			if _, err := first.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: strconv.Itoa(i), ClientID: "me"}); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if err := first.Close(); err != nil {
			t.Fatal(err)
		}
		n := openAlone(t, disk.Reopen())
		loaded, err := n.loop.Look(t.Context(), func(r *replica.Replica) weak.Pointer[table] {
			if begin, _, _ := r.LogRange(); begin.GetIndex() <= snapshot.FirstIndex {
				t.Error("the member did not start from a snapshot")
			}
			offerEmptyTable(t, n, r)
			return weak.Make(r.Table().(*table))
		})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if held, err := n.loop.Look(t.Context(), func(r *replica.Replica) int { return r.Table().HeldCount() }); held != 0 || err != nil {
			t.Fatalf("the snapshot is not installed: %d locks, %v", held, err)
		}
		runtime.GC()
		if loaded.Value() != nil {
			t.Error("the table of the start is still in memory")
		}
	})
}

// offerEmptyTable offers a snapshot without locks, as a leader of the next term would.
func offerEmptyTable(t *testing.T, n *Node, r *replica.Replica) {
	id, st := n.bootstrap.Identity(), r.Status()
	h := &snapshot.Header{
		Format: command.NewestFormat, Cluster: id.ClusterID, Index: st.Applied + 100, Term: st.Term + 1,
		Conf: snapshot.ConfOf(st.Conf), Members: *st.Roster,
	}
	size, err := fsm.Save(t.Context(), n.cfg.Storage, h, NewStateMachine().View())
	if err != nil {
		t.Error(err)
	}
	r.OfferSnapshot(&raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), From: new(id.NodeID() + 1), To: new(id.NodeID()), Term: new(h.Term),
		Snapshot: &raftpb.Snapshot{Metadata: h.Meta()},
	}, &fsm.Loaded{Header: h, Table: NewStateMachine(), Size: size})
}

// New members are told of different members, and have index 0 until their first snapshot.
func TestNewMembersHaveOneStateHash(t *testing.T) {
	var hashes []uint64
	for i, name := range []string{"n2", "n3"} {
		disk, node := storage.NewMemoryStorage(), uint64(i+2)
		id := Identity{Name: name, ClusterName: defaultClusterName, Incarnation: node}
		_, err := disk.Load()
		err = errors.Join(err, disk.SaveIdentity(id))
		id.ClusterID, id.Started, id.Joined, id.JoinedAt = 1, true, true, 10*node
		id.Members = map[string]storage.MemberID{"n1": {NodeID: 1, Incarnation: 1}, name: {NodeID: node, Incarnation: node}}
		if err := errors.Join(err, disk.Join(id)); err != nil {
			t.Fatal(err)
		}
		n, err := Open(Config{Name: name, Storage: disk.Reopen(), Transport: nowhere{}, InitialCluster: map[string]string{"n1": "a", name: "b"}})
		if err != nil {
			t.Fatal(err)
		}
		index, hash, err := n.StateHash(t.Context())
		if err := errors.Join(err, n.Close()); err != nil || index != 0 {
			t.Fatalf("%s has index %d: %v", name, index, err)
		}
		hashes = append(hashes, hash)
	}
	if hashes[0] != hashes[1] {
		t.Errorf("the hashes at index 0 are %x", hashes)
	}
}
