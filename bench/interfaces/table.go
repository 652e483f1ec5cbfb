//go:build linux

package main

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// row is one interface, with or without TLS.
type row struct {
	name    string
	secure  bool
	drive   driver
	servers *servers
	results [][]result // for each load, one for each round
}

// result is one load in one round. Its times are in seconds, for one lock.
type result struct{ median, callerCPU, serverCPU, rate float64 }

// measure runs one round. A warm-up opens connections, and lets Node.js compile its code.
func (r *row) measure(loads []load, warmUp bool) error {
	if warmUp {
		r.results = make([][]result, len(loads))
		if _, err := r.drive(loads[1]); err != nil {
			return err
		}
	}
	for i, l := range loads {
		before, err := r.servers.cpu()
		if err != nil {
			return err
		}
		begun := time.Now()
		o, err := r.drive(l)
		if err != nil {
			return err
		}
		took, locks := time.Since(begun), float64(o.Locks)
		after, err := r.servers.cpu()
		if err != nil {
			return err
		}
		r.results[i] = append(r.results[i], result{o.Median, o.CPU / locks, (after - before).Seconds() / locks, locks / took.Seconds()})
	}
	return nil
}

// cell is the median of the rounds.
func (r *row) cell(load int, figure func(result) float64) string {
	var values []float64
	for _, round := range r.results[load] {
		values = append(values, figure(round))
	}
	return format(median(values))
}

// format rounds to two digits, because no more of them repeat.
func format(x float64) string {
	if x == 0 {
		return "–"
	}
	rounded, _ := strconv.ParseFloat(fmt.Sprintf("%.1e", x), 64) // it is a number
	text := strconv.FormatFloat(rounded, 'f', max(0, 1-int(math.Floor(math.Log10(rounded)))), 64)
	if rounded >= 1000 {
		return text[:len(text)-3] + " " + text[len(text)-3:]
	}
	return text
}

func table(rows []*row, callers int) string {
	var out strings.Builder
	fmt.Fprintf(&out, "| Interface | TLS | One caller, ms | Its CPU, ms | Servers' CPU, ms | %d callers, locks a second | The same on one lock |\n", callers)
	out.WriteString("|---|---|--:|--:|--:|--:|--:|\n")
	rate := func(r result) float64 { return r.rate }
	for _, r := range rows {
		cells := []string{
			r.name, map[bool]string{false: "no", true: "yes"}[r.secure],
			r.cell(0, func(r result) float64 { return r.median * 1e3 }),
			r.cell(0, func(r result) float64 { return r.callerCPU * 1e3 }),
			r.cell(0, func(r result) float64 { return r.serverCPU * 1e3 }),
			r.cell(1, rate), r.cell(2, rate),
		}
		fmt.Fprintf(&out, "| %s |\n", strings.Join(cells, " | "))
	}
	return out.String()
}
