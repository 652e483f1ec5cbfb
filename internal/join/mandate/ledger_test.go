package mandate

import (
	"reflect"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// renewals lets a leader renew every three seconds, and returns when the limits have last changed. Only its first state has Asked.
func renewals(r *Record, s LeaderState, limit time.Duration) (current, longest time.Duration) {
	var l Ledger
	for at := 3 * time.Second; at <= limit; at += 3 * time.Second {
		was := *r
		l.Revise(r, &s, time.Unix(0, int64(at)))
		s.Asked = fsm.Leases{}
		if !reflect.DeepEqual(r.Current, was.Current) {
			current = at
		}
		if !reflect.DeepEqual(r.Longest, was.Longest) {
			longest = at
		}
	}
	return current, longest
}

func TestBoundsFallOnlyAfterOlderMandatesHaveEnded(t *testing.T) {
	for _, was := range []Limits{limitsOf(time.Minute, time.Hour), limitsOf(10*time.Minute, 30*time.Second), {time.Minute, named(30*time.Second, "export", time.Hour)}} {
		r := &Record{Current: was, Longest: was}
		current, longest := renewals(r, LeaderState{RaftTerm: 2, Configured: usualLimits}, time.Hour)
		if longest-current < was.Grace || !reflect.DeepEqual(r.Current, usualLimits) || !reflect.DeepEqual(r.Longest, usualLimits) {
			t.Errorf("from %v: fell after %v and %v, to %v and %v", was, current, longest, r.Current, r.Longest)
		}
	}
}

// The guides state these times.
func TestTTLIsRememberedForFiveMinutesAndAGracePeriod(t *testing.T) {
	for _, grace := range []time.Duration{10 * time.Second, time.Minute, 15 * time.Minute} {
		usual := limitsOf(grace, 30*time.Second)
		r := &Record{Current: usual, Longest: usual}
		current, longest := renewals(r, LeaderState{RaftTerm: 2, Configured: usual, Asked: named(0, "export", time.Hour)}, time.Hour)
		if current < keptFor || longest < current+grace || longest > (keptFor+grace)*11/10+6*time.Second {
			t.Errorf("with a grace period of %v, it is allowed for %v, and recorded for %v", grace, current, longest)
		}
	}
}

func TestBoundCoversAllThatMayStillRun(t *testing.T) {
	long := named(0, "export", time.Hour)
	for _, s := range []fsm.Survey{{Held: long}, {Waiting: long}, {Pause: command.Span(time.Hour)}} {
		r := recordOf(1, 1)
		renewals(r, LeaderState{RaftTerm: 2, Configured: usualLimits, Survey: s}, time.Hour)
		othersWait := r.Longest.TTL.Of("other") == time.Hour
		if r.Longest.TTL.Of("export") != time.Hour || othersWait != (s.Pause != 0) || !reflect.DeepEqual(r.Current, usualLimits) {
			t.Errorf("%+v: %+v", s, r)
		}
	}
}

func TestHolderOfALongTTLRenewsWithoutTheArbiter(t *testing.T) {
	for _, allowed := range []fsm.Leases{{Others: time.Hour}, named(30*time.Second, "export", time.Hour)} {
		r := &Record{Current: Limits{time.Minute, allowed}, Longest: Limits{time.Minute, allowed}}
		renewals(r, LeaderState{RaftTerm: 2, Configured: usualLimits, Survey: fsm.Survey{Held: named(0, "export", 35*time.Minute)}}, time.Hour)
		if !reflect.DeepEqual(r.Current.TTL, named(30*time.Second, "export", time.Hour)) {
			t.Errorf("%+v", r.Current)
		}
	}
}
