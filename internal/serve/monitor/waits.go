package monitor

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/serve/deadlock"
	"github.com/raftlock/raftlock/pb"
)

// maxWaitBytes bounds the waits that a member keeps: about 2500 with usual names.
const maxWaitBytes = 512 << 10

// waits are the nested waits that clients have reported lately. When it is full, the earlier ones stay.
type waits struct {
	reports map[deadlock.Wait]period
	bytes   int
}

type period struct{ begun, heard time.Time }

func sizeOf(w deadlock.Wait) int {
	return 64 + len(w.Lock) + len(w.Waiter.Client) + len(w.Waiter.Request) + len(w.Holder)
}

func (ws *waits) add(now time.Time, reported []*pb.NestedWait) {
	if ws.reports == nil {
		ws.reports = map[deadlock.Wait]period{}
	}
	for _, r := range reported {
		w := deadlock.Wait{Lock: r.GetLockId(), Waiter: command.Caller{Client: r.GetClientId(), Request: r.GetRequestId()}, Holder: r.GetHolder(), Token: r.GetToken()}
		if _, known := ws.reports[w]; !known {
			if ws.bytes+sizeOf(w) > maxWaitBytes {
				continue
			}
			ws.bytes += sizeOf(w)
		}
		ws.reports[w] = period{begun: now.Add(-r.GetWaited().AsDuration()), heard: now}
	}
}

// olderThan forgets the waits that are no longer reported, and returns those that have lasted for age.
func (ws *waits) olderThan(now time.Time, age time.Duration) (old []deadlock.Wait) {
	for w, p := range ws.reports {
		switch {
		case now.Sub(p.heard) > diagnostics.WaitLife:
			ws.bytes -= sizeOf(w)
			delete(ws.reports, w)
		case now.Sub(p.begun) >= age:
			old = append(old, w)
		}
	}
	return old
}

// drain takes all waits out, for another member.
func (ws *waits) drain(now time.Time) (all []*pb.NestedWait) {
	for _, w := range ws.olderThan(now, 0) {
		all = append(all, &pb.NestedWait{
			LockId: w.Lock, ClientId: w.Waiter.Client, RequestId: w.Waiter.Request, Holder: w.Holder, Token: w.Token,
			Waited: durationpb.New(now.Sub(ws.reports[w].begun)),
		})
	}
	*ws = waits{}
	return all
}
