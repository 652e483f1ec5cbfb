package blackbox_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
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

// The leader applies an entry first, and then its followers. The silence of either side could cause an election.
func TestLongEntryCostsNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := runCluster(t)
		leader := c.leader(t)
		term := leader.Term()
		for _, table := range c.tables {
			table.slow.Store(new("ApplyEach"))
		}
		if f, _ := leader.Await(t.Context(), acquire()); f != nil {
			t.Fatal(f.Message)
		}
		time.Sleep(4 * longWork)
		if c.leader(t) != leader || leader.Term() != term {
			t.Errorf("term %d has ended, and it is term %d", term, leader.Term())
		}
	})
}

func TestLongTurnCostsNoLeaderUnlessItsLoggerBlocks(t *testing.T) {
	for _, inLogger := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := runCluster(t)
			leader := c.leader(t)
			term := leader.Term()
			leader.Do(func(r *replica.Replica) {
				if inLogger {
					c.log.slow.Store(new("Write"))
					r.MissedTime() // it logs
				} else {
					time.Sleep(longWork)
				}
			})
			time.Sleep(2 * longWork)
			if elected := c.leader(t).Term() != term; elected != inLogger {
				t.Errorf("the logger blocks: %t, but there was an election: %t", inLogger, elected)
			}
		})
	}
}

// Only this member's table is slow, perhaps because its memory is swapped out.
func TestLeaderWhoseTableStaysSlowIsReplaced(t *testing.T) {
	for _, perEntry := range []time.Duration{3 * electionTimeout, time.Hour} {
		t.Run(perEntry.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := runCluster(t)
				leader := c.leader(t)
				table := c.tables[leader]
				table.takeLong = func() {
					select {
					case <-time.After(perEntry):
						table.slow.Store(new("ApplyEach"))
					case <-t.Context().Done():
					}
				}
				table.slow.Store(new("ApplyEach"))
				term := leader.Term()
				ctx, cancel := context.WithTimeout(t.Context(), 30*electionTimeout)
				defer cancel()
				go func() {
					for ctx.Err() == nil && leader.Leader().Leads {
						_, _ = leader.Await(ctx, acquire()) // only its entry matters
					}
				}()
				<-ctx.Done()
				for _, l := range c.loops {
					if l != leader && l.Term() == term {
						t.Error("there was no election")
					}
				}
			})
		})
	}
}

// After a restart, one turn applies the whole log. That can take longer than Close waits.
func TestEndInterruptsALongReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		large := acquire().Cmd
		large.Metadata = command.Metadata{{Key: "filler", Value: strings.Repeat("x", 4<<10)}}
		entry := command.Entry{Format: command.NewestFormat, Commands: slices.Repeat([]command.Command{large}, 700)}
		data := command.AppendEntry(nil, &entry) // raft hands out one of these at a time
		table, applied := &slowTable{Machine: raftlock.NewStateMachine()}, 0
		table.takeLong = func() {
			applied++
			time.Sleep(longWork)
			table.slow.Store(new("ApplyEach"))
		}
		table.slow.Store(new("ApplyEach"))
		t.Cleanup(func() { // after the member's end
			if applied != 1 {
				t.Errorf("%d entries were applied, want only the first", applied)
			}
		})
		_, run := newMember(t, 1, []uint64{1, 2, 3}, table, io.Discard, data, data, data)
		run(answerNetwork(nil))
		synctest.Wait()
	})
}

func acquire() *replica.Call {
	return &replica.Call{Done: make(chan struct{}, 1), Cmd: command.Command{
		Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1, TTL: command.Span(time.Second),
	}}
}

const longWork = 5 * electionTimeout

// delay takes long once, in the method that slow names.
type delay struct {
	slow     atomic.Pointer[string]
	takeLong func()
}

func (d *delay) work(method string) {
	if slow := d.slow.Load(); slow != nil && *slow == method {
		d.slow.Store(nil)
		d.takeLong()
	}
}

// Write makes a delay the output of a logger.
func (d *delay) Write(p []byte) (int, error) {
	d.work("Write")
	return len(p), nil
}

type slowTable struct {
	fsm.Machine
	delay
}

func (s *slowTable) ApplyEach(e *command.Entry, each func(int, *command.Result)) fsm.Outcome {
	s.work("ApplyEach")
	return s.Machine.ApplyEach(e, each)
}

// cluster is three loops, and the network that carries raft's messages between them.
type cluster struct {
	answerNetwork
	loops  map[uint64]*loop.Loop
	tables map[*loop.Loop]*slowTable
	log    delay
}

func runCluster(t *testing.T) *cluster {
	c := &cluster{loops: map[uint64]*loop.Loop{}, tables: map[*loop.Loop]*slowTable{}}
	c.log.takeLong = func() { time.Sleep(longWork) }
	voters := []uint64{1, 2, 3}
	for _, id := range voters {
		table := &slowTable{Machine: raftlock.NewStateMachine(), delay: delay{takeLong: c.log.takeLong}}
		l, run := newMember(t, id, voters, table, &c.log)
		c.loops[id], c.tables[l] = l, table
		defer run(c)
	}
	return c
}

func (c *cluster) Send(messages []*raftpb.Message) {
	for _, m := range messages {
		c.loops[m.GetTo()].Receive(&loop.Stream{Peer: m.GetFrom()}, frame.Frame{Messages: []*raftpb.Message{m}}, 1)
	}
}

func (c *cluster) leader(t *testing.T) *loop.Loop {
	for range 1000 {
		time.Sleep(tick)
		synctest.Wait() // an election of this instant must be over
		for _, l := range c.loops {
			if l.Leader().Leads {
				return l
			}
		}
	}
	t.Fatal("no leader")
	return nil
}

// The renewal lies in the inbox before the end of its grant. The loop takes it after the end.
func TestForwardedRenewalCountsFromItsArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, answers := runLeader(t)
		l.DoInOrder(func(r *replica.Replica) {
			r.LearnMembers(&membership.Roster{Index: 9, Members: []membership.Member{{Name: "n1", Node: 1}, {Name: "n2", Node: 2}}})
			r.InboundUp(2, 1, replica.Cargo{Calls: true})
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
				Self: self, Log: log, Table: table, Logger: life.Logger, Roster: roster,
				Tick: tick, ElectionTicks: int(electionTimeout / tick), RequestTimeout: time.Minute,
				Compaction: replica.Compaction{MinLog: replica.FixedLog(1 << 20), KeepLog: replica.FixedLog(1 << 20)},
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
