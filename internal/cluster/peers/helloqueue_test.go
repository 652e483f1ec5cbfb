package peers

import (
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/internal/cluster/startup"
)

func TestLargeHellosTakeTurns(t *testing.T) {
	b := newBesieged(t)
	large := append(b.says(startup.Asks)[0], strings.Repeat(" ", smallHello)...)
	answers := func(hello []byte) int {
		stream := &wrongCertificate{recited: recited{frames: [][]byte{hello}}}
		b.node.peers.Accept(stream)
		return len(stream.heard)
	}
	turns := &b.node.peers.hellos
	turns.large.turn <- struct{}{}
	var waiting sync.WaitGroup
	for range maxLargeHellos {
		waiting.Go(func() {
			if answers(large) != 1 {
				t.Error("a large hello gets no answer after its turn")
			}
		})
	}
	for turns.large.waiting.Load() < maxLargeHellos {
		runtime.Gosched()
	}
	if answers(large) != 0 {
		t.Error("large hellos pile up")
	}
	if answers(b.says(startup.Asks)[0]) != 1 {
		t.Error("a small hello gets no answer")
	}
	<-turns.large.turn
	waiting.Wait()
}

// A small hello can take over half a millisecond. With 240 at once, followers gave up their leader.
func TestSmallHellosTakeTurns(t *testing.T) {
	turns := newHelloTurns()
	results := make(chan error, maxSmallHellos+1)
	turns.small.turn <- struct{}{}
	for range cap(results) {
		go func() {
			_, err := turns.decode(&recited{}, []byte("{}"))
			results <- err
		}()
	}
	if <-results == nil { // only the one that is too many may return
		t.Error("a small hello needs no turn")
	}
	<-turns.small.turn
	for range maxSmallHellos {
		if err := <-results; err != nil {
			t.Fatal(err)
		}
	}
}

// leaving is a stream whose connection is closed with gone.
type leaving struct {
	Unguarded
	recited
	gone chan struct{}
}

func (l *leaving) Gone() <-chan struct{} { return l.gone }

// A stranger can say hello and hang up faster than hellos are decoded. If those stayed, they
// would fill the queue, and no member could open a stream.
func TestHellosOfClosedConnectionsKeepNoMemberOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBesieged(t)
		hello := b.says(startup.Asks)[0]
		queue, gone := b.node.peers.hellos.small, make(chan struct{})
		queue.turn <- struct{}{}
		for range queue.most {
			go b.node.peers.Accept(&leaving{Unguarded{}, recited{frames: [][]byte{hello}}, gone})
		}
		synctest.Wait()
		close(gone)
		synctest.Wait()
		member := &wrongCertificate{recited: recited{frames: [][]byte{hello}}} // it keeps the answer
		go b.node.peers.Accept(member)
		synctest.Wait()
		<-queue.turn
		if synctest.Wait(); len(member.heard) != 1 {
			t.Errorf("a hello of %d bytes gets no answer", len(hello))
		}
	})
}
