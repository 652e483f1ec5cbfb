package loop_test

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/clock"
	"github.com/raftlock/raftlock/internal/command"
	"github.com/raftlock/raftlock/internal/frame"
	"github.com/raftlock/raftlock/internal/lifetime"
	"github.com/raftlock/raftlock/internal/loop"
	"github.com/raftlock/raftlock/internal/membership"
	"github.com/raftlock/raftlock/internal/replica"
	"github.com/raftlock/raftlock/internal/snapshot"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/storage"
)

// The renewal lies in the inbox before the end of its grant. The loop takes it after the end.
func TestForwardedRenewalCountsFromItsArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, answers := runLeader(t)
		l.DoInOrder(func(r *replica.Replica) { r.InboundUp(2, 1, replica.Cargo{Calls: true}, command.NewestFormat) })
		forward := func(cmd command.Command) command.Result {
			l.Receive(&loop.Stream{Peer: 2, Session: 1}, frame.Frame{Forwards: []frame.Forward{{Kind: frame.Call, ID: 1, Cmd: cmd}}}, 1)
			return (<-answers).Result
		}
		const ttl = command.Span(time.Second)
		token := forward(command.Command{Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1, TTL: ttl}).Lock.Version
		time.Sleep(900 * time.Millisecond)
		l.Do(func(*replica.Replica) { time.Sleep(150 * time.Millisecond) })
		synctest.Wait()
		if res := forward(command.Command{Kind: command.Renew, Lock: "a", Client: "me", Version: token, TTL: ttl}); res.Code != pb.ErrorCode_OK {
			t.Errorf("renewal: %v", res.Code)
		}
	})
}

// runLeader runs the only voter of a cluster, until the test ends.
func runLeader(t *testing.T) (*loop.Loop, answerNetwork) {
	const tick = 100 * time.Millisecond
	log, index, term := raft.NewMemoryStorage(), uint64(snapshot.FirstIndex), uint64(1)
	first := &raftpb.SnapshotMetadata{ConfState: &raftpb.ConfState{Voters: []uint64{1}}, Index: &index, Term: &term}
	if err := log.ApplySnapshot(&raftpb.Snapshot{Metadata: first}); err != nil {
		t.Fatal(err)
	}
	if err := log.SetHardState(&raftpb.HardState{Term: &term, Commit: &index}); err != nil {
		t.Fatal(err)
	}
	life := lifetime.New(clock.Clock{}, slog.New(slog.DiscardHandler))
	l := loop.New(loop.Config{Life: life, Storage: noDisk{}, Tick: tick, RequestTimeout: time.Minute})
	answers, ended := make(answerNetwork, 1), make(chan error)
	go func() {
		ended <- l.Run(replica.Config{
			Self: 1, Log: log, Table: raftlock.NewStateMachine(), Logger: life.Logger, Newest: command.NewestFormat,
			Tick: tick, ElectionTicks: 10, RequestTimeout: time.Minute,
			Compaction: replica.Compaction{MinLogBytes: 1 << 20, KeepLogBytes: 1 << 20},
			Limits:     &replica.Limits{MinTTL: time.Second, MaxTTL: time.Hour, Locks: 10, Bytes: 1 << 20, Pending: 10},
			Roster:     &membership.Roster{Index: index, Members: []membership.Member{{Name: "n1", Since: index, Node: 1, Voter: true}}},
		}, answers)
	}()
	t.Cleanup(func() {
		life.End(nil)
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	<-l.Ready()
	return l, answers
}

type noDisk struct{ storage.Storage }

func (noDisk) Append(*raftpb.HardState, []*raftpb.Entry) error { return nil }

// answerNetwork hands the answers to forwarded calls to the test.
type answerNetwork chan frame.Forward

func (answerNetwork) AddPeers(*membership.Roster)    {}
func (answerNetwork) RemovePeers()                   {}
func (answerNetwork) Send([]*raftpb.Message)         {}
func (answerNetwork) SendSnapshot(replica.SendOrder) {}

func (n answerNetwork) Forward(_ uint64, msgs []frame.Forward) []uint64 {
	for _, m := range msgs {
		n <- m
	}
	return nil
}
