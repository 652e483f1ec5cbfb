package instance

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/join/census"
	"github.com/raftlock/raftlock/internal/join/protocol"
)

// A copy of a voter's directory has the voter's id, but lacks its later votes and entries. If it
// ever voted, a lock could get two holders. So a stored seat first looks for its original.

// lookForOriginal asks the addresses behind Join, and the last one of this directory. Silent
// addresses hold the seat back only for a moment: hear notices an original later, too.
func (in *Instance) lookForOriginal(lastAddress string) {
	ctx, cancel := context.WithTimeout(in.life.Ctx, in.reportTimeout()/2)
	defer cancel()
	var both sync.WaitGroup
	if lastAddress != "" {
		both.Go(func() { in.ask(ctx, lastAddress) })
	}
	addrs, _ := in.resolve(ctx) // those that it finds have to do
	in.survey(ctx, addrs, askAll)
	both.Wait()
	in.update(func(k *knowledge) {
		if k.CopyOf == "" {
			k.uniqueSince = time.Now()
			close(in.unique)
		}
	})
	in.hurry()
	in.keeper.Ask()
}

// process describes this run of the instance.
func (in *Instance) process(k *knowledge) census.Process {
	p := census.Process{ID: in.processID}
	if !k.uniqueSince.IsZero() {
		p.Age = max(time.Since(k.uniqueSince), 1)
	}
	return p
}

// hearTwin takes in a message with the ID of this data directory. in.mu is held.
func (in *Instance) hearTwin(m *protocol.Message) {
	if k := &in.mu.knowledge; in.hadSeat && in.process(k).IsCopyOf(m.Process) {
		k.CopyOf = m.From.Address
		in.hurry()
	}
}

// refuseCopy also holds after a restart, or a supervisor would start the copy when the original is down.
func (s *state) refuseCopy() error {
	if s.CopyOf == "" {
		return nil
	}
	return fmt.Errorf("%w: it is a copy of the data directory of %s, which was running at %q: start this instance with an empty one",
		raftlock.ErrLocked, s.Name, s.CopyOf)
}
