package main

import (
	"fmt"
	"strings"
	"time"
)

// The table of package mutex stands between these lines of benchmarks.md, so it can be measured alone.
const (
	keepBegin = "<!-- make compare, part keep: begin -->"
	keepEnd   = "<!-- make compare, part keep: end -->"
)

const (
	manyCallers = 256
	idleHolds   = 500
)

// A key of sample.Keep is the name of a load, and these endings.
const (
	withDo, withKeep = "-do", "-keep"
	longestWait      = "-wait"
	idleLoad         = "idle"
)

// keepLoad is one way to use locks. All callers use one name, unless each call has a new one.
type keepLoad struct {
	name     string
	callers  int
	work     time.Duration
	newNames bool
	place    func(caller, call int) int // the instance
}

var keepLoads = []keepLoad{
	{"alone", 1, 0, false, func(int, int) int { return atFollower }},
	{"hot", 48, 100 * time.Microsecond, false, func(caller, _ int) int { return caller % members }},
	{"round", 1, 0, false, func(_, call int) int { return call % members }},
	{"once", manyCallers, 0, true, func(int, int) int { return atFollower }},
}

var (
	keepCell = cell{"keep", load{kind: keeping}}
	// redisAlone is what one caller with Keep is compared with.
	redisAlone = cell{"redis", load{workers: 1}}
)

// keepLoadOf is what a system does in the part keep.
func keepLoadOf(s system) load {
	if s.name == redisAlone.system {
		return redisAlone.load
	}
	return keepCell.load
}

// keepSummary is the table of package mutex, or empty. The terminal also shows the targets.
func (r *report) keepSummary(withTargets bool) string {
	if r.samples[keepCell] == nil {
		return ""
	}
	of := func(key string) figure { return r.figure(keepCell, func(s sample) float64 { return s.Keep[key] }) }
	rows := [][]string{{"workload", "Keep", "baseline", "ratio", "wanted"}}
	add := func(label, key string, other figure, wanted string) {
		ratio := "-"
		if other.median > 0 {
			ratio = short(of(key).median / other.median)
		}
		rows = append(rows, []string{label, of(key).String(), other.String(), ratio, wanted})
	}
	if r.samples[redisAlone] != nil {
		add("1 caller, 1 lock: calls/s, compared with Redis", "alone"+withKeep, r.rate(redisAlone.system, redisAlone.load), "≥ 500")
	}
	add("1 caller, 1 lock: calls/s, compared with Do", "alone"+withKeep, of("alone"+withDo), "")
	add("48 callers, 1 lock, 100 µs of work: calls/s, compared with Do", "hot"+withKeep, of("hot"+withDo), "≥ 12")
	add("48 callers, 1 lock: longest wait in ms, compared with Do", "hot"+withKeep+longestWait, of("hot"+withDo+longestWait), "≤ 1")
	add("instances take turns on 1 lock: calls/s, compared with Do", "round"+withKeep, of("round"+withDo), "≥ 0.7")
	add("256 callers, a new lock per call: calls/s, compared with Do", "once"+withKeep, of("once"+withDo), "≥ 0.8")
	add("500 idle holds: CPU in ms/s, with and without Wanted", idleLoad+withKeep, of(idleLoad+withDo), "≤ 1.2")
	for i := 0; i < len(rows) && !withTargets; i++ {
		rows[i] = rows[i][:4]
	}
	return paragraphs(fmt.Sprintf("%s; %d × %v.\n", r.machine, r.rounds, r.duration), table(rows), r.heapLine())
}

func (r *report) heapLine() string {
	var sizes []string
	for _, mib := range r.samples[keepCell][0].Heap {
		sizes = append(sizes, fmt.Sprintf("%.0f", mib))
	}
	if sizes == nil {
		return ""
	}
	return fmt.Sprintf("Live heap of the three instances after each quarter of %d new names: %s MiB.\n", r.names, strings.Join(sizes, ", "))
}
