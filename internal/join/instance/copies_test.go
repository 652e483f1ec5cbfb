package instance

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
)

// Until its search has ended, a voter can lose against a copy of its own directory.
func TestVoterIsNotReadyWhileItLooksForAnOriginal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.list("a", "b", "c")
		keepSeat := func(cfg *Config) { cfg.LeaveTimeout = 1 }
		all := []*Instance{s.start("a", keepSeat), s.start("b", keepSeat), s.start("c", keepSeat)}
		s.init(all[0], len(all))
		voter := leaderFirst(all)[1]
		s.check(voter.Close())
		s.freeze("silent")
		s.list("a", "b", "c", "silent")

		voter, err := s.open(voter.cfg.Host, voter.cfg.Disk.(*memoryDisk), keepSeat)
		s.check(err)
		select {
		case <-voter.Ready():
		case <-time.After(voter.reportTimeout()):
			t.Fatal("a silent address keeps the voter from becoming ready")
		}
		if !chans.IsClosed(voter.unique) {
			t.Error("the voter is ready, although it may still turn out to be a copy")
		}
	})
}
