package peers

import (
	"errors"
	"sync/atomic"

	"github.com/raftlock/raftlock/internal/cluster/startup"
)

// helloTurns decodes one large hello at a time, and one small one. A stranger can send
// hundreds at once, and the loop would wait for a processor behind all of them.
type helloTurns struct{ small, large *helloQueue }

type helloQueue struct {
	turn    chan struct{} // holds a token while a hello is decoded
	most    int32         // may wait
	waiting atomic.Int32
}

const (
	// smallHello is how many bytes a hello may have that never waits behind large ones. So a
	// stranger delays most members only for a moment.
	smallHello = 8 << 10
	// maxLargeHellos may wait. A hello stays after its stream's end, unless the stream is watched.
	maxLargeHellos = 256
	// maxSmallHellos is far more than can be open. So no single burst keeps a member out.
	maxSmallHellos = 1024
)

func newHelloTurns() helloTurns {
	return helloTurns{
		small: &helloQueue{turn: make(chan struct{}, 1), most: maxSmallHellos},
		large: &helloQueue{turn: make(chan struct{}, 1), most: maxLargeHellos},
	}
}

var errUnread = errors.New("the connection was closed before its handshake was read")

// decode waits only while the stream is open. So the transport's limits on strangers bound the
// queue. Otherwise a stranger who says hello and hangs up could keep it full.
func (h helloTurns) decode(stream Stream, b []byte) (startup.Hello, error) {
	queue := h.small
	if len(b) > smallHello {
		queue = h.large
	}
	defer queue.waiting.Add(-1)
	if queue.waiting.Add(1) > queue.most {
		return startup.Hello{}, errors.New("too many concurrent handshakes")
	}
	select {
	case queue.turn <- struct{}{}:
	case <-GuardOf(stream).Gone():
		return startup.Hello{}, errUnread
	}
	defer func() { <-queue.turn }()
	return startup.DecodeHello(b)
}
