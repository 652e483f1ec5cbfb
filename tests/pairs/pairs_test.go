package pairs

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

type cell struct {
	outer, inner kind
	event        event
	host         host
}

// event happens a second after a piece of work has begun.
type event struct {
	name      string
	fits      func(outer kind) bool // nil for all
	stops     bool                  // so the host matters
	alarms    bool                  // the log and the page may tell of trouble
	losesWork bool                  // work may be cut off and repeated
	happen    func(s *service, at *piece)
}

func (k kind) isSpread() bool   { return strings.HasSuffix(strings.ToLower(k.name), "item") }
func (k kind) isElection() bool { return strings.HasPrefix(k.name, election.name) }
func (k kind) isRenewed() bool  { return k.name != plain.name && k.name != doWithLock.name }

var events = []event{
	{name: "rollout", stops: true, happen: func(s *service, at *piece) {
		for _, old := range slices.Insert(s.others(at.on), 0, at.on) {
			<-s.start().Ready()
			s.stop(old)
		}
	}},
	{name: "stopOne", stops: true, happen: func(s *service, at *piece) { s.stop(at.on) }},
	{name: "stopAll", stops: true, happen: func(s *service, _ *piece) {
		s.stop(s.running...)
		s.startThree()
	}},
	{name: "scaleUp", fits: kind.isSpread, happen: func(s *service, _ *piece) { s.start() }},
	{name: "resign", fits: kind.isElection, happen: func(_ *service, at *piece) { at.on.election("outer").Resign() }},
	{name: "removal", fits: kind.isSpread, happen: func(s *service, at *piece) {
		rest := slices.DeleteFunc(slices.Clone(tenants), func(tenant string) bool { return strings.HasSuffix(at.outer.lock, ":"+tenant) })
		for _, p := range s.running {
			p.lists <- rest
		}
	}},
	{name: "outage", alarms: true, happen: func(s *service, at *piece) { // each lock survives it
		s.d.Arbiter().Down()
		s.d.Partition(at.on.Instance)
		s.pass(2 * time.Second)
		s.d.Heal()
		s.pass(10 * time.Second)
		s.d.Arbiter().Heal()
	}},
	{name: "crash", alarms: true, losesWork: true, happen: func(s *service, at *piece) {
		s.unlist(at.on)
		at.on.exit()
		s.d.Kill(at.on.Instance)
	}},
	{name: "lost", fits: kind.isRenewed, alarms: true, losesWork: true, happen: (*service).takeLockAway},
	{name: "stopThenLost", fits: kind.isRenewed, alarms: true, losesWork: true, happen: func(s *service, at *piece) {
		defer s.beginStop(at.on)()
		s.pass(time.Second)
		s.takeLockAway(at)
	}},
}

// takeLockAway releases the outer lock by force. Its holder hears of that at the next renewal.
func (s *service) takeLockAway(at *piece) {
	operator := s.others(at.on)[0].Client()
	lock, err := operator.GetLockInfo(s.t.Context(), &client.GetLockInfoRequest{LockID: at.outer.lock})
	if err != nil || lock.OwnerID == "" || lock.Version != at.outer.token {
		s.t.Fatalf("the lock around the work is not held: %v, %v", lock, err)
	}
	if _, err := operator.Release(s.t.Context(), &client.ReleaseRequest{LockID: lock.LockID, ClientID: lock.OwnerID, Version: lock.Version, Force: true, Reason: "test"}); err != nil {
		s.t.Fatal(err)
	}
	if s.pass(ttl/3 + time.Second); at.ctx.Err() == nil {
		s.fault("work goes on although the lock around it is lost")
	}
}

func cells() (all []cell) {
	for _, pair := range pairs() {
		for _, e := range events {
			for _, h := range []host{inFunction, inGoroutine, withClose, remote} {
				if c := (cell{pair[0], pair[1], e, h}); c.isWorthARun() {
					all = append(all, c)
				}
			}
		}
	}
	return all
}

func (c cell) isWorthARun() bool {
	switch {
	case c.event.fits != nil && !c.event.fits(c.outer):
		return false
	case c.inner.name == longJob.name:
		return c.event.name == "rollout" && c.host == inGoroutine
	case c.host == inFunction:
		return true
	case c.outer.name == bind.name: // the exception: a Close knows no function of a Hold
		return false
	case c.host == withClose:
		return c.event.name == "stopAll"
	case c.host == remote:
		return c.event.name == "stopOne"
	}
	return c.event.stops
}

func (c cell) String() string {
	return strings.Join([]string{c.outer.name, c.inner.name, c.event.name, string(c.host)}, "/")
}

func TestMain(m *testing.M) {
	testsize.InBubbles()
	m.Run()
}

func TestPairs(t *testing.T) {
	all := cells()
	testsize.Rand(t).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	for _, c := range all[:testsize.Pick(testsize.Raced(3, testsize.Less(6, 16)), len(all))] {
		t.Run(c.String(), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, c.run)
		})
	}
}
