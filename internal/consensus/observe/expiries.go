package observe

import (
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/pb"
)

// keptExpiries is the limit of one list.
const keptExpiries = 200

// expiries is a bounded list of events. When it is full, the process with the most of them loses its
// oldest, so one dead holder of many locks does not push the others out.
type expiries struct {
	events       []*pb.Event // the oldest first
	processes    []string    // of events
	counts       map[string]int
	droppedUntil time.Time
}

func (x *expiries) add(e *pb.Event) {
	if x.counts == nil {
		x.counts = map[string]int{}
	}
	process := diagnostics.ProcessOf(e.Holder)
	x.events, x.processes = append(x.events, e), append(x.processes, process)
	if x.counts[process]++; len(x.events) > keptExpiries {
		x.dropOne()
	}
}

// dropOne counts the event in the next one of its process.
func (x *expiries) dropOne() {
	most := 0
	for _, n := range x.counts {
		most = max(most, n)
	}
	i := slices.IndexFunc(x.processes, func(process string) bool { return x.counts[process] == most })
	dropped, process := x.events[i], x.processes[i]
	x.events, x.processes = slices.Delete(x.events, i, i+1), slices.Delete(x.processes, i, i+1)
	x.noteDropped(dropped.Time.AsTime())
	if x.counts[process]--; x.counts[process] == 0 {
		delete(x.counts, process)
	} else if next := x.events[slices.Index(x.processes, process)]; next.Time.AsTime().Sub(dropped.Time.AsTime()) < time.Minute {
		next.Dropped += 1 + dropped.Dropped
	}
}

func (x *expiries) noteDropped(at time.Time) {
	if at.After(x.droppedUntil) {
		x.droppedUntil = at
	}
}
