package peers

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/internal/cluster/bootstrap"
	"github.com/raftlock/raftlock/storage"
)

// A stranger can send hundreds of hellos at once. If each takes long, the member starves. The
// test counts bytes, since they do not depend on the machine.
func TestHelloOfAStrangerCostsLittle(t *testing.T) {
	const size = 120 << 10 // embed lets that much pass
	var keys strings.Builder
	for i := 0; keys.Len() < size; i++ {
		fmt.Fprintf(&keys, `"%x":{},`, i)
	}
	long := strings.Repeat("\x7f", size)
	n := startMember(t, storage.NewMemoryStorage(), nil)
	for what, fields := range map[string]string{
		"a long name":         `"name":"` + long + `"`,
		"a long cluster name": `"cluster_name":"` + long + `"`,
		"a long target":       `"target":"` + long + `"`,
		"no UTF-8":            `"client_address":"` + strings.Repeat("\xff", size) + `"`,
		"many names":          `"initial":[` + strings.Repeat(`"",`, size/3) + `""]`,
		"many wrong values":   `"client_address":"\\","initial":[` + strings.Repeat(`1,`, size/2) + `1]`,
		"many members":        `"members":{` + keys.String() + `"":{}}`,
	} {
		said := []byte(`{"protocol":2,"entries":2,"cluster_name":"c",` + fields + `}`)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		n.peers.Accept(&recited{frames: [][]byte{said}})
		runtime.ReadMemStats(&after)
		if took := after.TotalAlloc - before.TotalAlloc; took > 4*size {
			t.Errorf("a hello of %d bytes with %s takes %d bytes", len(said), what, took)
		}
	}
}

func TestHelloOfALargeClusterIsNotTooCostly(t *testing.T) {
	h := bootstrap.Hello{Addresses: map[string]string{}}
	h.Members = map[string]storage.MemberID{}
	for i := range 100 {
		h.Name = fmt.Sprintf("%s%02d", strings.Repeat("<", 62), i)
		h.Initial, h.Configured = append(h.Initial, h.Name), append(h.Configured, h.Name)
		h.Members[h.Name] = storage.MemberID{NodeID: 1, Incarnation: 1}
		h.Addresses[h.Name] = strings.Repeat(`",[{\`, 100) + "\xff"
	}
	h.Target, h.ClusterName = h.Name, h.Name
	said, err := h.Encode()
	if err == nil {
		_, err = bootstrap.DecodeHello(said)
	}
	if err != nil {
		t.Error(err)
	}
}

func TestLargeHellosTakeTurns(t *testing.T) {
	b := newBesieged(t)
	large := append(b.says(bootstrap.Asks)[0], strings.Repeat(" ", smallHello)...)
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
	if answers(b.says(bootstrap.Asks)[0]) != 1 {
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
	recited
	gone chan struct{}
}

func (l *leaving) Gone() <-chan struct{} { return l.gone }

// A stranger can say hello and hang up faster than hellos are decoded. If those stayed, they
// would fill the queue, and no member could open a stream.
func TestHellosOfClosedConnectionsKeepNoMemberOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBesieged(t)
		hello := b.says(bootstrap.Asks)[0]
		queue, gone := b.node.peers.hellos.small, make(chan struct{})
		queue.turn <- struct{}{}
		for range queue.most {
			go b.node.peers.Accept(&leaving{recited{frames: [][]byte{hello}}, gone})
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
