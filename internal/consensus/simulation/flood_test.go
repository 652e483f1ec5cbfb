package simulation

import (
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/pb"
)

const (
	simFlood        = "flood of releases"
	simFloodEntries = 300
)

// flood sends the leader releases for hundreds of entries, in a cluster in which nothing is broken.
// Meanwhile holders take locks, and renew them at the last moment. None may lose its lock (rule 10).
func (s *sim) flood() {
	const holders, ttl = 60, 50 * time.Millisecond
	st := &simStorm{s: s, leader: s.leader()}
	st.term = st.leader.r.Status().Term
	s.tally.Faults[simFlood]++
	for _, m := range s.living() {
		m.disk.slow = 4 * time.Millisecond // so the flood takes longer than a TTL
	}
	for range simFloodEntries * s.shape.batch {
		s.after(ttl+s.draw(ttl/10), func() {
			st.ask(st.leader, command.Command{Kind: command.Release, Lock: "nobody's", Client: "flood", Version: 1}, func(*replica.Reply) {})
		})
	}
	for i := range holders {
		s.after(s.draw(2*ttl), func() { st.holdToTheLast(fmt.Sprint("flooded ", i), ttl) })
	}
	s.advance(3*ttl, nil)
	if s.advance(5*time.Second, func() bool { return st.open == 0 }); st.open > 0 {
		s.fail("%s: %d calls are not answered", simFlood, st.open)
	}
}

// holdToTheLast takes a lock at the leader. If it has the grant by then, it renews just before the end.
func (st *simStorm) holdToTheLast(lock string, ttl time.Duration) {
	s, token := st.s, int64(0)
	cmd := command.Command{Kind: command.Acquire, Lock: lock, Client: "holder", TTL: command.Span(ttl)}
	st.ask(st.leader, cmd, func(rep *replica.Reply) { token = rep.Result.Lock.Version })
	s.after(ttl-time.Millisecond, func() {
		if token == 0 {
			return
		}
		cmd.Kind, cmd.Version = command.Renew, token
		st.ask(st.leader, cmd, func(rep *replica.Reply) {
			if !s.oracle.handed[st.term] && (rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK) {
				s.fail("%s: the renewal of %q came in time, and got %v %v", simFlood, lock, rep.Result.Code, rep.Failure)
			}
		})
	})
}
