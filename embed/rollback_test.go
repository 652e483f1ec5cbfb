package embed_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// copyDisks copies the directories of stopped members. rollBack puts the copies in their place.
func (s *site) copyDisks(t *testing.T, names ...string) (rollBack func()) {
	copies := t.TempDir()
	for _, name := range names {
		wantError(t, "copy", os.CopyFS(filepath.Join(copies, name), os.DirFS(filepath.Join(s.dir, name))), nil)
	}
	return func() {
		for _, name := range names {
			wantError(t, "remove", os.RemoveAll(filepath.Join(s.dir, name)), nil)
			wantError(t, "rename", os.Rename(filepath.Join(copies, name), filepath.Join(s.dir, name)), nil)
		}
	}
}

func joiningSite(t *testing.T) *site {
	s := newSite(t, names(3)...)
	s.adjust = func(cfg *embed.Config) {
		joining(s, "")(cfg)
		cfg.LeaveTimeout = 1
	}
	return s
}

func TestRolledBackDiskEndsTheMemberWithItsCure(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	s := joiningSite(t)
	members := s.start(names(3)...)
	wantError(t, "close", members["n3"].Close(), nil)
	rollBack := s.copyDisks(t, "n3")
	acquire(t, members["n1"], "a", "holder")
	// Without the other follower, a grant proves that the leader has an acknowledgement of n3.
	members["n3"] = s.start("n3")["n3"]
	leader, follower := "n1", "n2"
	if leaderOf(t, members) == "n2" {
		leader, follower = follower, leader
	}
	term := func() uint64 { return members[leader].Metrics(t.Context()).Raft.Term }
	first := term()
	wantError(t, "close", members[follower].Close(), nil)
	acquire(t, members[leader], "b", "holder")
	s.start(follower)
	wantError(t, "close", members["n3"].Close(), nil)

	rollBack()
	old := s.open("n3")
	eventually(t, "the member ends", func() bool { return isClosed(old.Done()) || term() != first })
	if !isClosed(old.Done()) {
		t.Skip("after an election, the leader does not know what n3 has acknowledged")
	}
	wantError(t, "the end of the member", old.Err(), raftlock.ErrDiskLost)
	if text := old.Err().Error(); !strings.Contains(text, "rolled back") || !strings.Contains(text, "empty data directory") || s.log.says("panic") {
		t.Errorf("the member ends with %q", text)
	}
	_ = old.Close() // it may repeat the error
	wantError(t, "empty the directory", os.RemoveAll(filepath.Join(s.dir, "n3")), nil)
	if owner := lockInfo(t, s.start("n3")["n3"], "b").OwnerID; owner != "holder" {
		t.Errorf("after the cure, the holder is %q", owner)
	}
}

// A bootstrap starts the tokens a day ahead, so the clock alone would not lift them.
func TestTokensRiseOnOldCopiesOfAYoungCluster(t *testing.T) {
	t.Parallel()
	s := joiningSite(t)
	closeAll(t, s.start(names(3)...))
	rollBack := s.copyDisks(t, names(3)...)
	members := s.start(names(3)...)
	acquire(t, members["n1"], "a", "holder")
	forgotten := acquire(t, members["n1"], "b", "holder")
	closeAll(t, members)
	rollBack()
	if token := acquire(t, s.start(names(3)...)["n1"], "b", "other"); token <= forgotten {
		t.Errorf("token %d follows %d", token, forgotten)
	}
}
