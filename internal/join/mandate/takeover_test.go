package mandate

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/join/census"
	"github.com/raftlock/raftlock/internal/join/liverecovery"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

func TestReasonsForATakeover(t *testing.T) {
	longer := recordOf(200, 9, func(r *Record) { r.Longest.Grace = time.Hour })
	for name, c := range map[string]struct {
		read *Record
		c    Contender
		want TakeoverReason
	}{
		"missing for a moment":      {nil, Contender{Unchanged: 8 * time.Second}, ""},
		"missing":                   {nil, Contender{Unchanged: 9 * time.Second}, Bootstrap},
		"missing, but met":          {nil, Contender{Unchanged: time.Hour, KnowsCluster: true}, ""},
		"deleted":                   {nil, Contender{Unchanged: 95 * time.Second, Known: recordOf(200, 9, closed)}, ""},
		"deleted long ago":          {nil, Contender{Unchanged: 96 * time.Second, Known: recordOf(200, 9)}, Abandoned},
		"while a lease may run":     {recordOf(200, 9), Contender{Unchanged: 89 * time.Second, HasLog: true}, ""},
		"after the last lease":      {recordOf(200, 9), Contender{Unchanged: 90 * time.Second, HasLog: true}, Abandoned},
		"within an older grace":     {longer, Contender{Unchanged: 10 * time.Minute}, ""},
		"off":                       {recordOf(200, 9, off, closed), Contender{Unchanged: time.Hour}, ""},
		"closed":                    {recordOf(200, 9, closed), Contender{}, WasClosed},
		"rolled back to closed":     {recordOf(100, 3, closed), Contender{Known: recordOf(200, 9)}, ""},
		"one of the pair":           {recordOf(200, 9, paired), Contender{Alone: 2}, LastOfTwo},
		"another than the pair":     {recordOf(200, 9, paired), Contender{Alone: 3}, ""},
		"rolled back to a pair":     {recordOf(200, 3, paired), Contender{Alone: 2, Known: recordOf(200, 9)}, ""},
		"pair after a failover":     {recordOf(200, 9, paired), Contender{Alone: 2}, ""},
		"closed after a failover":   {recordOf(200, 9, closed), Contender{}, ""},
		"closed, but it cannot ask": {recordOf(200, 9, closed), Contender{Unchanged: 5 * time.Second, AwaitsRepair: true}, ""},
		"closed, and not repaired":  {recordOf(200, 9, closed), Contender{Unchanged: 6 * time.Second, AwaitsRepair: true}, WasClosed},
		"a survivor goes first":     {recordOf(200, 9), Contender{Unchanged: 90 * time.Second}, ""},
		"one that reads late, too":  {recordOf(200, 9), Contender{Unchanged: 93 * time.Second}, ""},
		"no pair, and not alone":    {recordOf(200, 9), Contender{}, ""},
	} {
		hasLostWrites := c.read == nil || c.c.Known.IsAfter(c.read) || strings.HasSuffix(name, "after a failover")
		c.c.Silence, c.c.Interval, c.c.IsIntact = c.c.Unchanged, 3*time.Second, !hasLostWrites
		if got, err := MayTakeOver(c.read, c.c); got != c.want || (err == nil) != (got != "") {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func TestTakeoverYieldsToOthers(t *testing.T) {
	other := func(r census.Report, remains liverecovery.Remains) liverecovery.Survivor {
		return liverecovery.Survivor{Answer: census.Answer{Report: r}, Remains: remains}
	}
	better := liverecovery.Remains{Log: liverecovery.Log{Term: 2, Index: 1}}
	for _, c := range []struct {
		reason TakeoverReason
		other  liverecovery.Survivor
		want   string
	}{
		{Abandoned, other(census.Report{Arbiter: 1}, better), "better log"},
		{Abandoned, other(census.Report{Arbiter: 1, ArbiterFails: true}, better), "<nil>"},
		{Abandoned, other(census.Report{Arbiter: 1}, liverecovery.Remains{Log: liverecovery.Log{Term: 1, Index: 5}}), "<nil>"},
		{Abandoned, other(census.Report{}, liverecovery.Remains{HasLeader: true}), "connected to a leader"},
		{WasClosed, other(census.Report{Cluster: 8}, liverecovery.Remains{}), "knows of a cluster"},
		{Abandoned, liverecovery.Survivor{Answer: census.Answer{Err: context.DeadlineExceeded}}, "<nil>"},
		{Bootstrap, liverecovery.Survivor{Answer: census.Answer{Err: context.DeadlineExceeded}}, "has not answered"},
		{Bootstrap, liverecovery.Survivor{Answer: census.Answer{Err: errors.Join(syscall.ECONNREFUSED)}}, "<nil>"},
		{Abandoned, other(census.Report{ID: 4, Arbiter: 2, HasArbiter: true}, liverecovery.Remains{}), "same arbiter"},
		{Abandoned, other(census.Report{ID: 6, Arbiter: 2, HasArbiter: true}, liverecovery.Remains{}), "<nil>"},
		{Abandoned, other(census.Report{ID: 4, HasArbiter: true}, liverecovery.Remains{}), "<nil>"},
		{Abandoned, other(census.Report{ID: 4, Arbiter: 1, HasArbiter: true}, liverecovery.Remains{}), "<nil>"},
		{Bootstrap, other(census.Report{KnowsCluster: true}, liverecovery.Remains{}), "knows of a cluster"},
	} {
		self := other(census.Report{ID: 5, Arbiter: 1}, liverecovery.Remains{Log: liverecovery.Log{Term: 1, Index: 5}})
		asked := []liverecovery.Survivor{c.other, self}
		err := Yields(5, &Step{Reason: c.reason}, recordOf(200, 9), asked)
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s beside %+v: %v", c.reason, c.other, err)
		}
		onlyOrders := c.want == "better log" || c.want == "same arbiter"
		if still := Yields(5, &Step{Reason: c.reason, Insists: true}, recordOf(200, 9), asked); (still != nil) != (err != nil && !onlyOrders) {
			t.Errorf("%s beside %+v, if it insists: %v", c.reason, c.other, still)
		}
	}
}

func TestSuccessorIsAboveItsPredecessorWhateverTheClockSays(t *testing.T) {
	read := recordOf(time.Now().UnixMicro(), 9, closed, paired)
	for reason, want := range map[TakeoverReason]struct{ pause, margin time.Duration }{
		Abandoned: {30 * time.Second, time.Minute}, WasClosed: {time.Second, 0}, LastOfTwo: {time.Millisecond, 0},
	} {
		for _, clock := range []time.Time{time.Unix(0, 0), time.Now().AddDate(500, 0, 0)} {
			got, pause := Successor(read, read, Record{}, &Claim{Takeover: Takeover{Reason: reason, At: clock}, Left: fsm.Survey{Pause: command.Span(time.Millisecond)}})
			if lead := got.Generation - read.Tokens; lead != want.margin.Microseconds()+1 {
				t.Errorf("%s at %v: the tokens rise by %d", reason, clock, lead)
			}
			marked := got.Pair.Has(1) || got.Closed.Node != 0
			if pause.Others != want.pause || got.Began.Pause != want.pause || got.Longest.TTL.Others < want.pause || marked || got.Cluster != read.Cluster {
				t.Errorf("%s: %+v", reason, got)
			}
		}
	}
}

func TestGenerationStaysCloseToTheClock(t *testing.T) {
	begin := func(read *Record, at time.Time, random uint64) Record {
		reason := Bootstrap
		if read != nil {
			reason = WasClosed
		}
		r, _ := Successor(read, nil, Record{}, &Claim{Takeover: Takeover{Reason: reason, At: at}, Random: random})
		return r
	}
	const unlucky = 999_999
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	r := begin(nil, now, unlucky)
	for range 20 { // quick restarts must not add up
		if now = now.Add(2 * time.Millisecond); begin(nil, now, 0).Generation <= r.Generation {
			t.Fatalf("a new cluster begins below %d", r.Generation)
		}
		closed(&r)
		r = begin(&r, now, unlucky)
	}
	if begin(nil, now, 1).Generation == begin(nil, now, 2).Generation {
		t.Error("two founders draw one generation")
	}
	closed(&r)
	if setBack := now.Add(-time.Hour); begin(&r, setBack, 1).Generation == begin(&r, setBack, 1001).Generation {
		t.Error("with a clock that is behind, two takeovers draw from few generations")
	}
}
