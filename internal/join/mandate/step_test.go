package mandate

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// process is one instance's Machine, with a store that holds one record.
type process struct {
	Machine
	situation Situation
	member    Member
	record    *Record
	primary   string
}

var epoch = time.Unix(1_800_000_000, 0)

// newProcess starts an instance without a log, so long after the record was written on primary "a".
func newProcess(r *Record, after time.Duration) *process {
	p := &process{record: r, primary: "a"}
	p.situation = Situation{Now: epoch, Grace: time.Minute, ReportInterval: time.Second / 4, ReportTimeout: 2 * time.Second, Address: "own:1"}
	p.renewedBy("other:1")
	p.situation.Now = epoch.Add(after)
	return p
}

func (p *process) renewedBy(writer string) {
	r := *p.record
	r.Sequence, r.Writer, r.Written, r.Count = r.Sequence+1, writer, NewStamp(p.primary, "web-7"), Count{}
	p.record = &r
}

func (p *process) becomeVoter() *process {
	p.situation.Seat, p.situation.Generation, p.situation.Confirmed = 1, p.record.Generation, p.record.Generation
	p.member = Member{Generation: p.record.Generation, Node: 1, Log: 1}
	return p
}

func (p *process) visit() Step {
	_ = p.situation.Learn(p.record, false, true) // it does not serve: no error
	p.member.Known = p.situation.Known
	p.Observe(&p.situation)
	p.BeginVisit(p.situation.Now)
	step := p.Decide(&p.situation, &Answer{Record: p.record, Primary: p.primary, Member: p.member})
	if step.Action == Note {
		p.record = step.Record
	}
	return step
}

// run visits whenever that is due, until the instance would write a generation or a renewal, or its life ends.
func (p *process) run(life time.Duration) (step Step, took time.Duration) {
	for ; took <= life; took += p.situation.ReportInterval {
		if p.Observe(&p.situation) {
			if step = p.visit(); step.Action != Wait && step.Action != Note {
				break
			}
		}
		p.situation.Now = p.situation.Now.Add(p.situation.ReportInterval)
	}
	return step, took
}

func TestWaitIsTheCountAndThreeIntervals(t *testing.T) {
	counted := func(p *process, silence time.Duration) *process {
		countOf("a", silence)(p.record)
		return p
	}
	for name, c := range map[string]struct {
		p             *process
		took, elapsed time.Duration
	}{
		"no log":              {newProcess(recordOf(200, 9), 0), 96 * time.Second, 36 * time.Second},
		"no log, a day later": {newProcess(recordOf(200, 9), 24*time.Hour), 96 * time.Second, 36 * time.Second},
		"no log, a count":     {counted(newProcess(recordOf(200, 9), 0), 48*time.Second), 48 * time.Second, 36 * time.Second},
		"a full count":        {counted(newProcess(recordOf(200, 9), 0), 90*time.Second), 10500 * time.Millisecond, 40500 * time.Millisecond},
		"a log":               {newProcess(recordOf(200, 9), 0).becomeVoter(), 90 * time.Second, 30 * time.Second},
		"a TTL of a day":      {newProcess(recordOf(200, 9, func(r *Record) { r.Longest.TTL.Others = 24 * time.Hour }), 0).becomeVoter(), 3 * time.Minute, 2 * time.Minute},
	} {
		if step, took := c.p.run(time.Hour); step.Reason != Abandoned || took != c.took || step.Elapsed != c.elapsed {
			t.Errorf("%s: after %v, %+v", name, took, step)
		}
	}
}

func TestCountOutlivesAProcess(t *testing.T) {
	record := newProcess(recordOf(200, 9, closed), 0).record
	const life = 14 * time.Second
	for started := time.Duration(0); started < 2*time.Minute; started += life {
		p := newProcess(record, started)
		p.record, p.primary = record, "b"
		step, took := p.run(life)
		if record = p.record; step.Action != TakeOver {
			continue
		}
		if step.Reason != Abandoned || started+took < 90*time.Second || record.Written.Primary != "a" {
			t.Errorf("%v after the failover: %+v", started+took, step)
		}
		return
	}
	t.Error("no process has taken over")
}

func TestOnlyARunningMandateRenewsARecordThatMayHaveLostWrites(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*process)
		want     Action
		keepPair bool
	}{
		"the same primary":           {func(*process) {}, Renew, true},
		"another primary":            {func(p *process) { p.primary = "b" }, Wait, false},
		"another one, and a mandate": {func(p *process) { p.primary, p.member.Supersedes = "b", 200 }, Renew, false},
		"another one, and a leader":  {func(p *process) { p.primary, p.member.LeaderServes = "b", true }, Renew, false},
		"another one, but it is off": {func(p *process) { p.primary, p.record.Off = "b", true }, Renew, false},
		"a rollback":                 {func(p *process) { p.situation.Known = recordOf(200, 99) }, Vacate, false},
		"a failover, counted": {func(p *process) {
			p.primary, p.situation.Known = "b", recordOf(200, 99)
			countOf("b", time.Second)(p.record)
		}, Vacate, false},
	} {
		p := newProcess(recordOf(200, 9, paired), 2*time.Minute).becomeVoter()
		p.situation.HearsMajority = true
		c.change(p)
		step := p.visit()
		if step.Action != c.want || (step.Record != nil && step.Record.Pair.IsComplete()) != c.keepPair {
			t.Errorf("%s: %+v", name, step)
		}
	}
}

func TestOutsiderLetsOthersGoFirst(t *testing.T) {
	for name, c := range map[string]struct {
		writer    string
		unreached error
		renewals  int
		says      string
		waits     time.Duration
	}{
		"a writer that has just exited": {"other:1", errors.New("refused"), 2, "looking for the cluster", 0},
		"a cluster behind a firewall":   {"other:1", errors.New("timeout"), 4, `on host "web-7", but this instance cannot reach it at other:1`, 20 * time.Second},
		"a firewall, for a minute":      {"other:1", errors.New("timeout"), 21, "cannot reach it", time.Minute},
		"a laptop, for an hour":         {"other:1", errors.New("timeout"), 1200, "cannot reach it", 2 * time.Minute},
		"the same address":              {"own:1", nil, 4, `on host "web-7", which advertises the same address`, 20 * time.Second},
	} {
		p := newProcess(recordOf(200, 9), 0)
		p.situation.Unreached = c.unreached
		step := p.visit()
		for range c.renewals - 1 {
			p.situation.Now = p.situation.Now.Add(3 * time.Second)
			p.renewedBy(c.writer)
			step = p.visit()
		}
		if !strings.Contains(step.Why.Error(), c.says) || step.CountsDown {
			t.Errorf("%s: %+v", name, step)
		}
		p.situation.Now = p.situation.Now.Add(3 * time.Second)
		p.renewedBy(c.writer)
		closed(p.record)
		if step, took := p.run(time.Hour); step.Reason != WasClosed || took != c.waits {
			t.Errorf("%s: after %v, %+v", name, took, step)
		}
	}
}

func TestCandidateInsistsAfterYieldingForAGracePeriod(t *testing.T) {
	p := newProcess(recordOf(200, 9, closed), 0)
	p.situation.HasJoin = true
	for begun := p.situation.Now; ; p.situation.Now = p.situation.Now.Add(3 * time.Second) {
		step, yielded := p.visit(), p.situation.Now.Sub(begun)
		if step.Insists != (yielded >= time.Minute) {
			t.Fatalf("after %v: %+v", yielded, step)
		}
		if p.Yielded(countdown(0, "another goes first")); step.Insists {
			return
		}
	}
}

func TestOnlyALivingClusterMakesAnInstanceStartOver(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Situation, *Foreign)
		want   Action
	}{
		"a new database":      {func(*Situation, *Foreign) {}, StartOver},
		"a copy":              {func(_ *Situation, f *Foreign) { f.Record.Sequence += 1000 }, Wait},
		"another secret":      {func(_ *Situation, f *Foreign) { f.IsJoinable = false }, Wait},
		"a mandate that runs": {func(s *Situation, _ *Foreign) { s.MandateLeft = time.Second }, Wait},
		"a DataDir":           {func(s *Situation, _ *Foreign) { s.HasDefaultDirectory = false }, Wait},
	} {
		p := newProcess(recordOf(200, 9), 0).becomeVoter()
		p.situation.HasDefaultDirectory = true
		p.Decide(&p.situation, &Answer{Foreign: &Foreign{Record: recordOf(100, 1)}})
		renewed := &Foreign{Record: recordOf(100, 2), IsJoinable: true}
		c.change(&p.situation, renewed)
		if step := p.Decide(&p.situation, &Answer{Foreign: renewed}); step.Action != c.want {
			t.Errorf("%s: %+v", name, step)
		}
	}
}
