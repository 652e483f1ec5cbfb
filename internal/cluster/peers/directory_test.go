package peers_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/cluster/peers"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
)

// attacked is a transport. Once evil is set, new streams show a certificate for the host "evil".
type attacked struct {
	raftlock.Transport
	evil atomic.Bool
}

func (a *attacked) Serve(accept func(raftlock.PeerStream)) error {
	return a.Transport.Serve(func(s raftlock.PeerStream) {
		if a.evil.Load() {
			s = evilStream{PeerStream: s}
		}
		accept(s)
	})
}

type evilStream struct {
	raftlock.PeerStream
	peers.Unguarded
}

func (evilStream) SpeaksFor(_, addr string) error {
	if addr != "evil" {
		return fmt.Errorf("certificate is valid for evil, not %s", addr)
	}
	return nil
}

// A peer knows the ids, and says that n2 is at its own host. n1 notes that address although it
// refuses the hello. The next hello must still be checked against the configured address.
func TestToldAddressDoesNotReplaceTheConfiguredOne(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		network, both := memnet.New(), map[string]string{"n1": "n1", "n2": "n2"}
		wire1, wire2 := &attacked{Transport: network.Transport("n1")}, &wiretap{Transport: network.Transport("n2")}
		openServing(t, "n1", "", both, wire1)
		n2 := openServing(t, "n2", "", both, wire2)
		<-n2.Ready()
		time.Sleep(time.Second) // all streams come up
		_ = n2.Close()          // or it could tell its true address again
		said, _ := wire2.hellos.Load(purpose{Target: "n1", Frames: true})
		h, err := startup.DecodeHello(said.([]byte))
		if err != nil {
			t.Fatal(err)
		}
		h.Addresses["n2"] = "evil"
		wire1.evil.Store(true)
		evil := network.Transport("evil")
		defer func() { _ = evil.Close() }()
		for i := range 4 {
			if r := answerTo(t, evil, &h).Refusal; r == nil || !strings.Contains(r.Text, "valid for evil, not n2") {
				t.Fatalf("hello %d: the refusal is %+v", i+1, r)
			}
			if i > 0 {
				h.MembersAt++ // it claims to know newer members, too
			}
		}
	})
}
