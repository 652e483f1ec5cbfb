package mandate

import (
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/fsm"
)

func TestMemberRenewsOnlyItsOwnGeneration(t *testing.T) {
	own := recordOf(200, 9)
	lifted := recordOf(200, 9, func(r *Record) { r.Floor, r.Tokens = 60_000_100, 60_000_100 }) // above those of generation 100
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
		"rolled back to closed":         {recordOf(100, 3, closed), member, lifted},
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
	read := recordOf(200, 3, off, func(r *Record) { r.Longest.TTL.Others, r.Tokens = time.Hour, 999 })
	got, _ := Renewable(read, Member{Generation: 200, Known: recordOf(200, 9)}, Record{})
	if got.Longest.TTL.Others != time.Hour || got.Tokens != 999 || !got.Off || got.Sequence != 9 {
		t.Errorf("%+v", got)
	}
}

func TestOffChangesOnlyWithEvidence(t *testing.T) {
	for _, c := range []struct {
		was  bool
		e    Enrolment
		want bool
	}{{false, Enrolment{NotReported: 1}, false}, {true, Enrolment{NotReported: 1}, true}, {false, Enrolment{WithoutArbiter: 1}, true}, {true, Enrolment{}, false}} {
		r := &Record{Off: c.was}
		if mayChange := Mark(r, Pair{1, 2}, 2, c.e); r.Off != c.want || r.Pair.Has(1) == r.Off || mayChange != r.Off {
			t.Errorf("%+v: %+v, %v", c, r, mayChange)
		}
	}
}
