package loop_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/command"
	"github.com/raftlock/raftlock/internal/frame"
	"github.com/raftlock/raftlock/internal/fsm"
	"github.com/raftlock/raftlock/internal/loop"
	"github.com/raftlock/raftlock/internal/replica"
)

// The leader applies an entry first, and then its followers. Either would end the term.
func TestLongWorkOfTheTableCostsNoLeader(t *testing.T) {
	for _, slow := range []string{"ApplyEach", "NextEnd"} {
		t.Run(slow, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := runCluster(t)
				leader := c.leader(t)
				term := leader.Term()
				for l, table := range c.tables {
					if l == leader || slow == "ApplyEach" {
						table.slow.Store(&slow)
					}
				}
				if f, _ := leader.Await(t.Context(), acquire()); f != nil {
					t.Fatal(f.Message)
				}
				time.Sleep(4 * longWork)
				if c.leader(t) != leader || leader.Term() != term {
					t.Errorf("term %d has ended, and it is term %d", term, leader.Term())
				}
				if c.tables[leader].slow.Load() != nil {
					t.Error("the leader's table never was slow")
				}
			})
		})
	}
}

func TestLeaderThatIsStuckOutsideTheTableIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := runCluster(t)
		leader := c.leader(t)
		term := leader.Term()
		leader.Do(func(*replica.Replica) { time.Sleep(2 * longWork) })
		time.Sleep(3 * longWork)
		if c.leader(t).Term() == term {
			t.Error("there was no election")
		}
	})
}

// Only this member's table is slow, perhaps because its memory is swapped out.
func TestLeaderWhoseTableStaysSlowIsReplaced(t *testing.T) {
	for _, perEntry := range []time.Duration{3 * electionTimeout, time.Hour} {
		t.Run(perEntry.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := runCluster(t)
				leader := c.leader(t)
				synctest.Wait()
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

func acquire() *replica.Call {
	return &replica.Call{Done: make(chan struct{}, 1), Cmd: command.Command{
		Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1, TTL: command.Span(time.Second),
	}}
}

const longWork = 5 * electionTimeout

// slowTable takes long once, in the method that slow names.
type slowTable struct {
	fsm.Machine
	slow     atomic.Pointer[string]
	takeLong func()
}

func (s *slowTable) work(method string) {
	if slow := s.slow.Load(); slow != nil && *slow == method {
		s.slow.Store(nil)
		s.takeLong()
	}
}

func (s *slowTable) ApplyEach(e *command.Entry, each func(int, *command.Result)) fsm.Outcome {
	s.work("ApplyEach")
	return s.Machine.ApplyEach(e, each)
}

func (s *slowTable) NextEnd(limit command.Time) (command.Time, bool) {
	if first, ok := s.NoEndBefore(); ok && first <= limit {
		s.work("NextEnd")
	}
	return s.Machine.NextEnd(limit)
}

// cluster is three loops, and the network that carries raft's messages between them.
type cluster struct {
	answerNetwork
	loops  map[uint64]*loop.Loop
	tables map[*loop.Loop]*slowTable
}

func runCluster(t *testing.T) *cluster {
	c := &cluster{make(answerNetwork, 16), map[uint64]*loop.Loop{}, map[*loop.Loop]*slowTable{}}
	voters := []uint64{1, 2, 3}
	for _, id := range voters {
		table := &slowTable{Machine: raftlock.NewStateMachine(), takeLong: func() { time.Sleep(longWork) }}
		l, run := newMember(t, id, voters, table)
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
		for _, l := range c.loops {
			if l.Leader().Leads {
				return l
			}
		}
	}
	t.Fatal("no leader")
	return nil
}
