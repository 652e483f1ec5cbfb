package monitor

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/pb"
)

func TestWaitsAreBoundedAndLapse(t *testing.T) {
	var ws waits
	now := time.Now()
	for token := range int64(20_000) {
		ws.add(now, []*pb.NestedWait{{Token: token}})
	}
	if kept := len(ws.olderThan(now, 0)); kept != maxWaitBytes/64 {
		t.Errorf("%d waits are kept", kept)
	}
	ws.add(now.Add(2*time.Second), []*pb.NestedWait{{Token: 1}})
	if kept := ws.olderThan(now.Add(4*time.Second), 0); len(kept) != 1 || ws.bytes != 64 {
		t.Errorf("%d waits of %d bytes are kept, want the one that was reported again", len(kept), ws.bytes)
	}
}
