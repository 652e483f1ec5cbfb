package peers

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/storage"
)

// Who is no member and comes again and again is refused each time, and logged once a
// minute.
func TestRefusedPeersAreLoggedOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startMember(t, storage.NewMemoryStorage(), nil)
		for i := range 150 {
			for _, name := range []string{"n8", "n9"} {
				h := startup.Hello{
					Protocol: frame.Protocol, Entries: int(command.NewestFormat), Target: "n1",
					Identity: storage.Identity{Name: name, Incarnation: 7, ClusterName: n.bootstrap.Identity().ClusterName},
				}
				b, err := h.Encode()
				if err != nil {
					t.Fatal(err)
				}
				n.peers.Accept(&recited{frames: [][]byte{b}})
			}
			if got, want := n.log.count("is not another member"), 2*(1+i/60); got != want {
				t.Fatalf("after %d s %d lines about refused peers, want %d", i, got, want)
			}
			time.Sleep(time.Second)
		}
	})
}

// Peers choose what is logged, and must not choose how much.
func TestLogLimiterIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := logLimiter{}
		for minute := range 3 {
			said := 0
			for i := range 10 * maxSaid {
				text := fmt.Sprint(minute, i)
				if r.isNew(text) {
					said++
				}
				if r.isNew(text) {
					t.Fatalf("%q is said twice", text)
				}
			}
			if said != maxSaid || len(r.said) > maxSaid {
				t.Fatalf("%d texts are said in minute %d, %d remembered", said, minute, len(r.said))
			}
			time.Sleep(silence)
		}
	})
}

// Nor how long a line is.
func TestRefusalOfALongNameIsShort(t *testing.T) {
	b := newBesieged(t)
	h := b.n2
	h.Name = strings.Repeat("x", 1<<19)
	said, err := h.Encode()
	if err != nil {
		t.Fatal(err)
	}
	b.node.peers.Accept(&recited{frames: [][]byte{said}})
	b.node.log.mu.Lock()
	defer b.node.log.mu.Unlock()
	if last := b.node.log.lines[len(b.node.log.lines)-1]; !strings.Contains(last, "rejected") || len(last) > 2*maxLine {
		t.Errorf("%d bytes are logged: %.200s", len(last), last)
	}
}

// A stranger chooses a new name each time. That must not hide why a member is refused.
func TestStrangerHidesNoWarningAboutAMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBesieged(t)
		stranger := *b
		for i := range 2 * maxSaid {
			stranger.n2.Name = fmt.Sprint("stranger", i)
			b.node.peers.Accept(&wrongCertificate{recited: recited{frames: stranger.says(startup.Asks)}})
		}
		if b.node.log.count(stranger.n2.Name) != 0 {
			t.Error("the stranger is logged without a limit")
		}
		b.node.peers.Accept(&wrongCertificate{recited: recited{frames: b.says(startup.Asks)}})
		b.n2.Target = "n3"
		b.node.peers.Accept(&recited{frames: b.says(startup.Asks)})
		for _, reason := range []string{"the certificate is not that of member", "check the peer addresses"} {
			if got := b.node.log.count(reason); got != 1 {
				t.Errorf("%d lines say %q, want 1", got, reason)
			}
		}
	})
}

// A stranger listens at the address of a member that the first start waits for. It shows a new
// certificate each time, and the error of the dial repeats the names in it.
func TestStrangerAtAnAddressHidesNoWarningAboutAMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int64
		n := startMember(t, storage.NewMemoryStorage(), func(context.Context, string) (Stream, error) {
			return nil, fmt.Errorf("certificate is valid for web-%d, not somewhere", dials.Add(1))
		})
		n.addN2(t)
		for range 2 * maxSaid {
			_, _ = n.peers.Ask(t.Context(), "n2") // it fails each time
		}
		if n.log.count(fmt.Sprintf("web-%d,", dials.Load())) != 0 {
			t.Error("the stranger is logged without a limit")
		}
		n2 := besieged{n2: startup.Hello{Identity: storage.Identity{Name: "n2"}}}
		n.peers.Accept(&wrongCertificate{recited: recited{frames: n2.says(startup.Asks)}})
		if got := n.log.count("the certificate is not that of member"); got != 1 {
			t.Errorf("%d lines say why n2 is refused, want 1", got)
		}
	})
}

// impostor is a stream of a stranger who says a member's name. The error names its host, and
// the address that was checked.
type impostor struct {
	Unguarded
	recited
	host string
}

func (i *impostor) SpeaksFor(_, addr string) error {
	return fmt.Errorf("%s does not speak for the member at %s", i.host, addr)
}

// A stranger with many hosts gets another refusal at each.
func TestStrangerWithAMembersNameHidesNoOtherWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBesieged(t)
		for i := range 2 * maxSaid {
			b.node.peers.Accept(&impostor{Unguarded{}, recited{b.says(startup.Asks)}, fmt.Sprintf("2001:db8::%x", i)})
		}
		b.n2.Target = "n3"
		b.node.peers.Accept(&recited{frames: b.says(startup.Asks)})
		if got := b.node.log.count("check the peer addresses"); got != 1 {
			t.Errorf("%d lines say why n2 is refused, want 1", got)
		}
	})
}

// If a member's address is not known, a stranger with its name chooses the address in the refusal.
func TestStrangerWhoTellsAnAddressHidesNoWarningAboutAMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startMember(t, storage.NewMemoryStorage(), nil)
		n.peers.cfg.Boot.InitialCluster["n1"] = "" // the default
		n.addN2(t)
		b := besieged{n2: startup.Hello{Identity: storage.Identity{Name: "n1"}}}
		for i := range 2 * maxSaid {
			b.n2.Addresses = map[string]string{"n1": fmt.Sprint("web-1:", i)}
			n.peers.Accept(&impostor{Unguarded{}, recited{b.says(startup.Asks)}, "web-1"})
		}
		b.n2.Name = "n2"
		n.peers.Accept(&wrongCertificate{recited: recited{frames: b.says(startup.Asks)}})
		if got := n.log.count("not somewhere"); got != 1 {
			t.Errorf("%d lines say why n2 is refused, want 1", got)
		}
	})
}

// hungUp is a peer that has gone before it gets its answer.
type hungUp struct{ recited }

func (*hungUp) Send([]byte) error { return io.ErrClosedPipe }

// Members stop dialing an empty place when it is taken, also in the middle of a handshake.
// A removed member ends while it dials, before it has said hello.
func TestMemberThatHangsUpCausesNoWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBesieged(t)
		b.node.peers.Accept(&hungUp{})
		b.node.peers.Accept(&hungUp{recited{frames: b.says(startup.Asks)}})
		if b.node.log.count("rejected or broken") != 0 {
			t.Errorf("the log is %q", b.node.log.lines)
		}
	})
}

// removedMeanwhile is a peer that is removed while it gets its answer.
type removedMeanwhile struct {
	recited
	remove func()
}

func (r *removedMeanwhile) Send([]byte) error {
	r.remove()
	return nil
}

// A removed member may hear of its removal only when it dials again.
func TestRemovedMemberCausesNoWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBesieged(t)
		b.node.peers.Accept(&removedMeanwhile{recited{frames: b.says(startup.SendsRaft)}, func() {
			removal := membership.Change{Kind: membership.Remove, Name: "n2", Since: b.node.peers.directory.Load().roster.Find("n2").Since}
			if f, _ := b.node.loop.ChangeMembers(t.Context(), &membership.Request{Change: removal}); f != nil {
				t.Error(f.Message)
			}
		}})
		b.node.peers.Accept(&recited{frames: b.says(startup.SendsRaft)})
		if log := &b.node.log; log.count("level=WARN") != 0 || log.count("is not a member") != 1 || log.count("was removed or replaced") != 1 {
			t.Errorf("the log is %q", log.lines)
		}
	})
}

// A removed member may also end just after its hello. Only a hello that waits too long is a fault.
func TestHangingUpBeforeTheHelloIsReadCausesNoWarning(t *testing.T) {
	for after, want := range map[time.Duration]int{0: 0, startup.HandshakeTimeout + time.Millisecond: 1} {
		synctest.Test(t, func(t *testing.T) {
			n, gone := startMember(t, storage.NewMemoryStorage(), nil), make(chan struct{})
			n.peers.hellos.small.turn <- struct{}{}
			time.AfterFunc(after, func() { close(gone) })
			n.peers.Accept(&leaving{Unguarded{}, recited{frames: [][]byte{[]byte("{}")}}, gone})
			if n.log.count("rejected or broken") != want {
				t.Errorf("closed after %v, the log is %q", after, n.log.lines)
			}
		})
	}
}

// A stranger can hang up thousands of times a second, also while an operator debugs.
func TestStreamsWithoutAHelloDoNotFillTheDebugLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startMember(t, storage.NewMemoryStorage(), nil)
		synctest.Wait()
		n.life.Logger = slog.New(slog.NewTextHandler(&n.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		for range 10 {
			n.peers.Accept(&recited{})
		}
		if got := n.log.count("before the handshake"); got != 1 {
			t.Errorf("%d lines are logged, want 1", got)
		}
	})
}

// The id of the cluster is no secret, and a stranger needs no more to say that.
func TestStrangerWhoTellsOfARemovalCausesAWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBesieged(t)
		b.n2.Incarnation, b.n2.MembersAt = 9, 1<<40
		b.n2.Members = map[string]storage.MemberID{"n2": {NodeID: 9, Incarnation: 9}}
		b.node.peers.Accept(&recited{frames: b.says(startup.Asks)})
		if log := &b.node.log; log.count("a peer reports") != 0 || log.count("rejected or broken") != 1 {
			t.Errorf("the log is %q", log.lines)
		}
	})
}
