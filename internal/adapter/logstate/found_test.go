package logstate

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// The old cluster may have given tokens after the one that the operator knows.
func TestFoundingLeavesAMarginAboveAKnownToken(t *testing.T) {
	disk, now := raftlock.NewMemoryStorage(), time.Now()
	known := now.AddDate(1, 0, 0).UnixMicro()
	if err := Found(t.Context(), disk, Founder{Name: "a", Cluster: 7}, Options{Now: now, Pause: new(time.Duration), TokenAbove: known}); err != nil {
		t.Fatal(err)
	}
	s, _, err := Read(disk.Reopen())
	if err != nil {
		t.Fatal(err)
	}
	if got := s.Table.LastToken(); got < known+fsm.TokenLead {
		t.Errorf("tokens begin only %d above the known one", got-known)
	}
}

// Otherwise a second recovery would prefer an old voter's log to the recovered one.
func TestRecoveredTermIsAboveThoseOfUnknownLogs(t *testing.T) {
	disk := raftlock.NewMemoryStorage()
	if err := ContinueEmpty(t.Context(), disk, Founder{Name: "a", Cluster: 7}, Options{Now: time.Now()}); err != nil {
		t.Fatal(err)
	}
	if s, _, err := Read(disk.Reopen()); err != nil || s.Header.Term < uint64(time.Now().Unix()) {
		t.Errorf("%+v, %v", s, err)
	}
}
