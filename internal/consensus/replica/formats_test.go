package replica

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
)

// lastFormat is the format of the newest entry with data in a node's log.
func (n *testNode) lastFormat(t *testing.T) command.Format {
	t.Helper()
	first, _ := n.log.FirstIndex()
	last, _ := n.log.LastIndex()
	entries, err := n.log.Entries(first, last+1, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	for i := len(entries) - 1; i >= 0; i-- {
		if data := entries[i].GetData(); len(data) > 0 {
			return command.Format(data[0])
		}
	}
	t.Fatal("no entry")
	return 0
}

// Members are upgraded one after the other to a build that writes a newer
// format: nobody writes it before all read it, and no upgrade costs a lock.
func TestRollingUpgrade(t *testing.T) {
	for old := oldestWritten; old <= command.NewestFormat; old++ {
		t.Run(fmt.Sprintf("from format %d", old), func(t *testing.T) { upgrade(t, old) })
	}
}

func upgrade(t *testing.T, old command.Format) {
	l := newHarnessOfBuild(t, 3, old)
	kept := l.acquire(l.leader(), "kept", "me", time.Hour).Result.Lock.Version
	write := func(want command.Format) {
		t.Helper()
		n := l.leader()
		l.acquire(n, "probe", "me", time.Hour)
		l.pass(testTick)
		for _, m := range l.nodes {
			if got := m.lastFormat(t); got != want {
				t.Errorf("leader %d of format %d: member %d of format %d has an entry of format %d, want %d",
					n.id, n.newest(), m.id, m.newest(), got, want)
			}
		}
	}
	write(old)
	for i, n := range l.nodes {
		n.build = old + 1
		n.cut = true // down for a while: another leads
		l.pass(3 * testElection)
		if leader := l.leader(); leader.r.formats.writes != old {
			t.Errorf("a leader writes format %d while %d members are of the older build", leader.r.formats.writes, 2-i)
		}
		n.cut = false
		l.boot(n)
		l.pass(3 * testElection)
		if i < 2 {
			write(old)
		}
	}
	write(old + 1)
	for _, n := range l.nodes { // whoever leads, old build or new
		l.elect(n)
		write(old + 1)
		if v := lockOn(n, "kept"); v.Version != kept || v.Owner != "me" {
			t.Errorf("the lock from before the upgrade: %+v", v)
		}
	}
	// A member goes back, and is met again.
	leader := l.leader()
	leader.r.peerReads(l.nodes[leader.id%3].id, old)
	l.acquire(leader, "probe", "me", time.Hour)
	if got := leader.lastFormat(t); got != old {
		t.Errorf("after a member went back, format %d is written", got)
	}
}

// A leader that has not met a member since its start writes no newer format than the log
// has, and no older one either: a member that stays away must not take the others back.
func TestFormatOfAMemberThatWasNotMet(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	for _, has := range []command.Format{command.Shares, command.NewestFormat} {
		n.r.formats, n.r.newestApplied = newFormats(command.NewestFormat+1), has
		n.r.peerReads(n.id%3+1, command.NewestFormat+1)
		if n.r.formats.writes != has {
			t.Errorf("format %d is written with a member unmet, the log has %d", n.r.formats.writes, has)
		}
	}
	n.r.peerReads((n.id+1)%3+1, command.NewestFormat+7)
	if n.r.formats.writes != command.NewestFormat+1 {
		t.Errorf("format %d is written when all read it", n.r.formats.writes)
	}
}

// What a newer build wrote is refused before it is applied, and says which
// format; what an older one wrote is read.
func TestFormatsThatAreRead(t *testing.T) {
	e := command.Entry{Stamp: 5, Commands: []command.Command{{Kind: command.Release, Lock: "a", Client: "me"}}}
	newer := command.NewestFormat + 1
	if _, err := command.NewestFormat.DecodeEntry(newer.AppendEntry(nil, &e)); !errors.Is(err, codec.ErrUnknownFormat) {
		t.Errorf("a newer entry: %v", err)
	}
	if got, err := newer.DecodeEntry(command.NewestFormat.AppendEntry(nil, &e)); err != nil || len(got.Commands) != 1 {
		t.Errorf("an older entry: %+v, %v", got, err)
	}
	f := frame.Frame{Forwards: []frame.Forward{{Kind: frame.Call, ID: 1, Cmd: e.Commands[0]}}}
	b, err := f.Encode(newer)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := frame.Decode(b, command.NewestFormat); !errors.Is(err, codec.ErrUnknownFormat) {
		t.Errorf("a frame for a newer member: %v", err)
	}
	if _, err := frame.Decode(b, newer); err != nil {
		t.Errorf("a frame: %v", err)
	}
}

// An entry that a newer version wrote must stop the member before it is applied.
func TestEntryOfANewerVersionStopsTheMember(t *testing.T) {
	l := newHarness(t, 1)
	n := l.nodes[0]
	l.elect(n)
	hash := n.r.table.Hash()
	newer := command.NewestFormat.AppendEntry(nil, &command.Entry{Stamp: 1})
	newer[0]++ // the version
	if err := n.r.raw.Propose(newer); err != nil {
		t.Fatal(err)
	}
	var err error
	for range 10 {
		if err = n.r.Advance(func(out *Output) { l.carryOut(n, out) }); err != nil {
			break
		}
		for _, m := range n.inbox {
			if err := n.r.Step(m); err != nil {
				t.Fatal(err)
			}
		}
		n.inbox = nil
	}
	if !errors.Is(err, codec.ErrUnknownFormat) {
		t.Errorf("error: %v", err)
	}
	if n.r.table.Hash() != hash {
		t.Error("some of it was applied")
	}
}

func shareFor(client string) command.Command {
	return command.Command{
		Kind: command.Acquire, Lock: "catalog", Client: client, Request: "r", Attempt: 1,
		TTL: command.Span(time.Hour), Share: command.Share{Weight: 1, Limit: 100},
	}
}

// After the first share, a member that went back does not stop the next one. All others
// must get its weight and limit.
func TestSharesAfterAMemberWentBack(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.leader()
	l.do(leader, shareFor("a"))
	leader.r.peerReads(l.nodes[leader.id%3].id, command.Shares-1)
	l.do(leader, shareFor("b"))
	l.pass(testTick)
	for _, n := range l.nodes {
		if got := lockOn(n, "catalog").Holders; got != 2 {
			t.Errorf("member %d has %d holders", n.id, got)
		}
	}
}

// A leader that is starting does not know yet whether its log has a share.
func TestShareWaitsForALeaderThatIsStarting(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.leader()
	l.do(leader, shareFor("a"))
	delete(leader.r.formats.announced, l.nodes[leader.id%3].id)
	was := leader.r.leader
	leader.r.newestApplied, leader.r.leader = command.Shares-1, leadership{}
	c := l.submit(leader, shareFor("b"))
	if rep, answered := repliedTo(c); answered {
		t.Fatalf("it is answered: %+v", rep.Failure)
	}
	leader.r.newestApplied, leader.r.leader = command.Shares, was
	l.pass(2 * testTick)
	if got := lockOn(leader, "catalog").Holders; got != 2 {
		t.Errorf("%d holders", got)
	}
}
