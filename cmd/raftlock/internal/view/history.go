package view

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/serve/overview"
)

// PrintHistory writes the contended locks, the events and the notes. Each part begins with an empty line.
func PrintHistory(out io.Writer, h overview.History, clock func(*time.Time) string) error {
	var rows [][]string
	if len(h.Contended) > 0 {
		rows = append(rows, nil, []string{"Contention since " + clock(&h.Since)},
			[]string{"LOCK", "WAITS", "TOTAL", "LONGEST", "TIMED OUT", "CANCELLED", "LONGEST HOLD", "BY", "LAST HOUR"})
	}
	for _, c := range h.Contended {
		rows = append(rows, []string{
			c.Name, fmt.Sprint(c.Waits), fineSpan(c.TotalWait), fineSpan(c.LongestWait), fmt.Sprint(c.TimedOut), fmt.Sprint(c.Cancelled),
			fineSpan(c.LongestHold), OrDash(diagnostics.ShortName(c.LongestHolder)), sparkline(c.ByMinute),
		})
	}
	if len(h.Events) > 0 {
		rows = append(rows, nil, []string{fmt.Sprintf("%d of %d recent events", len(h.Events), h.MatchingEvents)},
			[]string{"TIME", "EVENT", "LOCK", "HOLDER", "REASON"})
	}
	for _, e := range h.Events {
		if e.More > 0 {
			e.Lock += fmt.Sprintf(" +%d", e.More)
		}
		rows = append(rows, []string{clock(&e.Time), strings.ReplaceAll(e.Kind, "_", " "), OrDash(e.Lock), OrDash(WithCaller(diagnostics.ShortName(e.Holder), e.Caller)), e.Reason})
	}
	if h.EventsNote != "" {
		rows = append(rows, nil, []string{h.EventsNote})
	}
	for _, note := range h.Notes {
		rows = append(rows, nil, []string{note})
	}
	return Table(out, rows)
}

// fineSpan is Span with milliseconds for a short time.
func fineSpan(seconds float64) string {
	if seconds >= 1 {
		return Span(seconds)
	}
	return time.Duration(seconds * float64(time.Second)).Round(time.Millisecond).String()
}

// sparkline has one character for every five minutes.
func sparkline(minutes []float32) string {
	levels, peak := []rune("·▁▂▃▄▅▆▇█"), math.SmallestNonzeroFloat64
	var sums []float64
	for five := range slices.Chunk(minutes, 5) {
		sum := 0.0
		for _, wait := range five {
			sum += float64(wait)
		}
		sums, peak = append(sums, sum), max(peak, sum)
	}
	var line []rune
	for _, sum := range sums {
		line = append(line, levels[max(0, int(math.Ceil(sum/peak*8)))])
	}
	return string(line)
}
