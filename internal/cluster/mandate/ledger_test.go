package mandate

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// renewals lets a leader renew every three seconds, and returns when the bounds have first fallen.
func renewals(r *Record, d LeaderState, limit time.Duration) (current, longest time.Duration) {
	var l Ledger
	was := *r
	for at := 3 * time.Second; at <= limit; at += 3 * time.Second {
		l.Revise(r, &d, time.Unix(0, int64(at)))
		if current == 0 && r.Current != was.Current {
			current = at
		}
		if longest == 0 && r.Longest != was.Longest {
			longest = at
		}
	}
	return current, longest
}

func TestBoundsFallOnlyAfterOlderMandatesHaveEnded(t *testing.T) {
	for _, was := range []Terms{{time.Minute, time.Hour}, {10 * time.Minute, usualTerms.TTL}} {
		r := &Record{Current: was, Longest: was}
		current, longest := renewals(r, LeaderState{RaftTerm: 2, Configured: usualTerms}, time.Hour)
		if longest-current < was.Grace || r.Current != usualTerms || r.Longest != usualTerms {
			t.Errorf("from %v: fell after %v and %v, to %v and %v", was, current, longest, r.Current, r.Longest)
		}
	}
}

func TestBoundCoversAllThatMayStillRun(t *testing.T) {
	const long = command.Span(time.Hour)
	for _, s := range []fsm.Survey{{Lease: long}, {Waiting: long}, {Pause: long}} {
		r := recordOf(1, 1)
		if renewals(r, LeaderState{RaftTerm: 2, Configured: usualTerms, Survey: s}, time.Hour); r.Longest.TTL != time.Hour || r.Current != usualTerms {
			t.Errorf("%+v: %+v", s, r)
		}
	}
}

func TestHolderOfALongTTLRenewsWithoutTheArbiter(t *testing.T) {
	long := Terms{time.Minute, time.Hour}
	r := &Record{Current: long, Longest: long}
	if renewals(r, LeaderState{RaftTerm: 2, Configured: usualTerms, Survey: fsm.Survey{Lease: command.Span(35 * time.Minute)}}, time.Hour); r.Current != long {
		t.Errorf("%+v", r.Current)
	}
}
