package autopilot

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

var usualTerms = Terms{Grace: time.Minute, TTL: 30 * time.Second}

func recordOf(generation int64, sequence uint64, changes ...func(*Record)) *Record {
	r := &Record{ID: 1, Cluster: 7, Generation: generation, Tokens: generation, Sequence: sequence, Current: usualTerms, Longest: usualTerms}
	for _, change := range changes {
		change(r)
	}
	return r
}

func off(r *Record)    { r.Off = true }
func paired(r *Record) { r.Pair = Pair{1, 2} }
func closed(r *Record) { r.Closed = Closed{Node: 1, Pause: time.Second} }

func TestMemberRenewsOnlyItsOwnGeneration(t *testing.T) {
	own := recordOf(200, 9)
	member, expired := Member{Generation: 200, Roster: 205, Node: 1, Supersedes: 200, Known: own}, Member{Generation: 200, Roster: 205, Node: 1, Known: own}
	for name, c := range map[string]struct {
		read *Record
		m    Member
		want *Record
	}{
		"its own":                       {own, expired, own},
		"a later one":                   {recordOf(300, 10), member, nil},
		"a later one that is off":       {recordOf(300, 10, off), member, nil},
		"deleted":                       {nil, member, own},
		"deleted after its mandate":     {nil, expired, nil},
		"rolled back to a pair":         {recordOf(200, 3, paired), member, own},
		"rolled back to closed":         {recordOf(100, 3, closed), member, own},
		"rolled back after its mandate": {recordOf(100, 3), expired, nil},
		"closed by itself":              {recordOf(200, 9, closed), expired, own},
		"closed by another":             {recordOf(200, 9, closed), Member{Generation: 200, Roster: 205, Node: 2}, nil},
		"a log from a backup":           {own, Member{Roster: 205}, nil},
		"an offline recovery":           {own, Member{Generation: 200, Roster: uint64(fsm.TokenLead)}, nil},
		"off, under an older leader":    {recordOf(200, 9, off), Member{Roster: 205}, recordOf(200, 9, off)},
		"a manual recovery":             {own, Member{Generation: 400, Supersedes: 200, Known: own}, recordOf(200, 9, func(r *Record) { r.Generation = 400 })},
		"a takeover before that":        {recordOf(300, 10), Member{Generation: 400, Supersedes: 200, Known: own}, nil},
		"never seen":                    {nil, Member{Roster: 5}, recordOf(0, 0, off, func(r *Record) { r.Generation = 5 })},
	} {
		got, ok := Renewable(c.read, c.m, *recordOf(0, 0))
		if ok != (c.want != nil) || ok && fmt.Sprint(got) != fmt.Sprint(*c.want) {
			t.Errorf("%s: %v, %+v", name, ok, got)
		}
	}
}

func TestRepairOfARollbackLowersNothing(t *testing.T) {
	read := recordOf(200, 3, off, func(r *Record) { r.Longest.TTL, r.Tokens = time.Hour, 999 })
	got, _ := Renewable(read, Member{Generation: 200, Known: recordOf(200, 9)}, Record{})
	if got.Longest.TTL != time.Hour || got.Tokens != 999 || !got.Off || got.Sequence != 9 {
		t.Errorf("%+v", got)
	}
}

// renewals lets a leader renew every three seconds, and returns when the bounds have first fallen.
func renewals(r *Record, d Demand, limit time.Duration) (current, longest time.Duration) {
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
		current, longest := renewals(r, Demand{Term: 2, Least: usualTerms}, time.Hour)
		if longest-current < was.Grace || r.Current != usualTerms || r.Longest != usualTerms {
			t.Errorf("from %v: fell after %v and %v, to %v and %v", was, current, longest, r.Current, r.Longest)
		}
	}
}

func TestBoundCoversAllThatMayStillRun(t *testing.T) {
	const long = command.Span(time.Hour)
	for _, s := range []fsm.Survey{{Lease: long}, {Waiting: long}, {Pause: long}} {
		r := recordOf(1, 1)
		if renewals(r, Demand{Term: 2, Least: usualTerms, Survey: s}, time.Hour); r.Longest.TTL != time.Hour || r.Current != usualTerms {
			t.Errorf("%+v: %+v", s, r)
		}
	}
}

func TestHolderOfALongTTLRenewsWithoutTheArbiter(t *testing.T) {
	long := Terms{time.Minute, time.Hour}
	r := &Record{Current: long, Longest: long}
	if renewals(r, Demand{Term: 2, Least: usualTerms, Survey: fsm.Survey{Lease: command.Span(35 * time.Minute)}}, time.Hour); r.Current != long {
		t.Errorf("%+v", r.Current)
	}
}

func TestOffChangesOnlyWithEvidence(t *testing.T) {
	for _, c := range []struct {
		was  bool
		e    Enrolment
		want bool
	}{{false, Enrolment{Unknown: 1}, false}, {true, Enrolment{Unknown: 1}, true}, {false, Enrolment{Others: 1}, true}, {true, Enrolment{}, false}} {
		r := &Record{Off: c.was}
		if mayChange := Mark(r, Pair{1, 2}, c.e); r.Off != c.want || r.Pair.Has(1) == r.Off || mayChange != r.Off {
			t.Errorf("%+v: %+v, %v", c, r, mayChange)
		}
	}
}

func TestWatchCountsOnlyTimeBetweenAnswers(t *testing.T) {
	var w Watch
	see := func(version string, second int64) { w.Saw(version, time.Unix(second, 0), 6*time.Second) }
	see("a", 1)
	see("a", 4)
	w.Failed(0)
	see("a", 100)
	if see("a", 200); w.Unchanged != 9*time.Second {
		t.Errorf("unchanged for %v", w.Unchanged)
	}
	if see("b", 201); w.Unchanged != 0 {
		t.Errorf("a new version is unchanged for %v", w.Unchanged)
	}
}

func TestReasonsForATakeover(t *testing.T) {
	longer := recordOf(200, 9, func(r *Record) { r.Longest.Grace = time.Hour })
	for name, c := range map[string]struct {
		read *Record
		c    Candidate
		want TakeoverReason
	}{
		"missing for a moment":   {nil, Candidate{Unchanged: 8 * time.Second}, ""},
		"missing":                {nil, Candidate{Unchanged: 9 * time.Second}, Bootstrap},
		"missing, but met":       {nil, Candidate{Unchanged: time.Hour, KnowsCluster: true}, ""},
		"deleted":                {nil, Candidate{Unchanged: 59 * time.Second, Known: recordOf(200, 9, closed)}, ""},
		"deleted long ago":       {nil, Candidate{Unchanged: time.Minute, Known: recordOf(200, 9)}, Abandoned},
		"within the grace":       {recordOf(200, 9), Candidate{Unchanged: 59 * time.Second}, ""},
		"after the grace":        {recordOf(200, 9), Candidate{Unchanged: time.Minute}, Abandoned},
		"within an older grace":  {longer, Candidate{Unchanged: time.Minute}, ""},
		"off":                    {recordOf(200, 9, off, closed), Candidate{Unchanged: time.Hour}, ""},
		"closed":                 {recordOf(200, 9, closed), Candidate{}, WasClosed},
		"rolled back to closed":  {recordOf(100, 3, closed), Candidate{Known: recordOf(200, 9)}, ""},
		"one of the pair":        {recordOf(200, 9, paired), Candidate{Alone: 2}, LastOfTwo},
		"another than the pair":  {recordOf(200, 9, paired), Candidate{Alone: 3}, ""},
		"rolled back to a pair":  {recordOf(200, 3, paired), Candidate{Alone: 2, Known: recordOf(200, 9)}, ""},
		"no pair, and not alone": {recordOf(200, 9), Candidate{}, ""},
	} {
		c.c.Interval = 3 * time.Second
		if got, err := MayTakeOver(c.read, c.c); got != c.want || (err == nil) != (got != "") {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func TestTakeoverYieldsToOthers(t *testing.T) {
	other := func(r Report, remains Remains) Survivor { return Survivor{Answer{Report: r}, remains} }
	better := Remains{Log: Log{Term: 2, Index: 1}}
	for _, c := range []struct {
		reason TakeoverReason
		other  Survivor
		want   string
	}{
		{Abandoned, other(Report{Arbiter: 1}, better), "better log"},
		{Abandoned, other(Report{Arbiter: 1, ArbiterFails: true}, better), "<nil>"},
		{Abandoned, other(Report{Arbiter: 1}, Remains{Log: Log{Term: 1, Index: 5}}), "<nil>"},
		{Abandoned, other(Report{}, Remains{HasLeader: true}), "connected to a leader"},
		{WasClosed, other(Report{Cluster: 8}, Remains{}), "knows of a cluster"},
		{Abandoned, Survivor{Answer: Answer{Err: context.DeadlineExceeded}}, "<nil>"},
		{Bootstrap, Survivor{Answer: Answer{Err: context.DeadlineExceeded}}, "has not answered"},
		{Bootstrap, Survivor{Answer: Answer{Err: errors.Join(syscall.ECONNREFUSED)}}, "<nil>"},
		{Bootstrap, other(Report{KnowsCluster: true}, Remains{}), "knows of a cluster"},
	} {
		self := other(Report{ID: 5, Arbiter: 1}, Remains{Log: Log{Term: 1, Index: 5}})
		if err := Yields(5, c.reason, recordOf(200, 9), []Survivor{c.other, self}); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s beside %+v: %v", c.reason, c.other, err)
		}
	}
}

func TestSuccessorIsAboveItsPredecessorWhateverTheClockSays(t *testing.T) {
	read := recordOf(time.Now().UnixMicro(), 9, closed, paired)
	for reason, pause := range map[TakeoverReason]time.Duration{Abandoned: usualTerms.TTL, WasClosed: time.Second, LastOfTwo: time.Millisecond} {
		for _, clock := range []time.Time{time.Unix(0, 0), time.Now().AddDate(500, 0, 0)} {
			got := Successor(read, read, Record{}, &Claim{Takeover: Takeover{Reason: reason, At: clock}, Left: fsm.Survey{Pause: command.Span(time.Millisecond)}})
			if lead := got.Generation - read.Tokens; lead < usualTerms.Grace.Microseconds() || lead > time.Hour.Microseconds() {
				t.Errorf("at %v, the tokens rise by %d", clock, lead)
			}
			if got.Began.Pause != pause || got.Longest.TTL < pause || got.Pair.Has(1) || got.Closed.Node != 0 || got.Cluster != read.Cluster {
				t.Errorf("%s: %+v", reason, got)
			}
		}
	}
}
