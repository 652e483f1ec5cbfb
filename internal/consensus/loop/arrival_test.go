package loop_test

import (
	"fmt"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/storage"
)

// The renewal lies in the inbox before the end of its grant. The loop takes it after the end.
func TestForwardedRenewalCountsFromItsArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, answers := runLeader(t)
		l.DoInOrder(func(r *replica.Replica) {
			r.LearnMembers(&membership.Roster{Index: 9, Members: []membership.Member{{Name: "n1", Node: 1}, {Name: "n2", Node: 2}}})
			r.InboundUp(2, 1, replica.Cargo{Calls: true}, command.NewestFormat)
		})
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
	answers := make(answerNetwork, 1)
	l, run := newMember(t, 1, []uint64{1}, raftlock.NewStateMachine(), io.Discard)
	run(answers)
	<-l.Ready()
	return l, answers
}

const (
	tick            = 100 * time.Millisecond
	electionTimeout = 10 * tick
)

// newMember makes the loop of a voter whose log holds the given entries. run runs it until the test ends.
func newMember(t *testing.T, self uint64, voters []uint64, table fsm.Machine, lines io.Writer, committed ...[]byte) (l *loop.Loop, run func(loop.Network)) {
	log, index, term := raft.NewMemoryStorage(), uint64(snapshot.FirstIndex), uint64(1)
	first := &raftpb.SnapshotMetadata{ConfState: &raftpb.ConfState{Voters: voters}, Index: &index, Term: &term}
	if err := log.ApplySnapshot(&raftpb.Snapshot{Metadata: first}); err != nil {
		t.Fatal(err)
	}
	last := index
	for _, data := range committed {
		last++
		if err := log.Append([]*raftpb.Entry{{Index: new(last), Term: &term, Data: data}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := log.SetHardState(&raftpb.HardState{Term: &term, Commit: &last}); err != nil {
		t.Fatal(err)
	}
	roster := &membership.Roster{Index: index}
	for _, id := range voters {
		roster.Members = append(roster.Members, membership.Member{Name: fmt.Sprint("n", id), Since: index, Node: id, Voter: true})
	}
	life := lifetime.New(clock.Clock{}, slog.New(slog.NewTextHandler(lines, nil)))
	l = loop.New(loop.Config{Life: life, Storage: noDisk{}, Tick: tick, RequestTimeout: time.Minute})
	return l, func(network loop.Network) {
		ended := make(chan error)
		go func() {
			ended <- l.Run(replica.Config{
				Self: self, Log: log, Table: table, Logger: life.Logger, Newest: command.NewestFormat, Roster: roster,
				Tick: tick, ElectionTicks: int(electionTimeout / tick), RequestTimeout: time.Minute,
				Compaction: replica.Compaction{MinLogBytes: 1 << 20, KeepLogBytes: 1 << 20},
				Limits:     &replica.Limits{MinTTL: time.Second, MaxTTL: time.Hour, Locks: 10, Bytes: 1 << 20, Pending: 10},
			}, network)
		}()
		t.Cleanup(func() {
			life.End(nil)
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})
	}
}

type noDisk struct{ storage.Storage }

func (noDisk) Append(*raftpb.HardState, []*raftpb.Entry) error { return nil }

// answerNetwork hands the answers to forwarded calls to the test.
type answerNetwork chan frame.Forward

func (answerNetwork) NoteRemoval(string)             {}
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
