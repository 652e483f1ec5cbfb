package main

import (
	"fmt"
	"slices"
	"strings"
)

// result is one round of one shape.
type result struct {
	elections, lost10, lost30, lostLeads int

	served, unhealthy float64 // shares of the calls and of the probes
	took              float64 // the median seconds of a served call
	rate              float64 // the service's own requests a second
	outage            float64 // seconds from the fault to the next grant
}

const header = "| shape | elections | lost, TTL 10 s | lost, TTL 30 s | lost, Lead | calls served, % | failed probes, % | a lock, s | to Redis | requests a second | to unpaced | first grant after the fault, s |\n" +
	"|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|"

// row shows the range of each figure over the rounds, and the ratios of medians.
func row(s shape, rounds []result, all map[string][]result) string {
	span := func(format string, figure func(result) float64) string {
		v := figures(rounds, figure)
		return strings.Join(slices.Compact([]string{fmt.Sprintf(format, slices.Min(v)), fmt.Sprintf(format, slices.Max(v))}), " to ")
	}
	ratio := func(to string, figure func(result) float64) string {
		if all[to] == nil {
			return ""
		}
		return fmt.Sprintf("%.2f", median(figures(rounds, figure))/median(figures(all[to], figure)))
	}
	took, rate := func(r result) float64 { return r.took }, func(r result) float64 { return r.rate }
	outage := ""
	if s.fault != "" {
		outage = span("%.1f", func(r result) float64 { return r.outage })
	}
	return "| " + strings.Join([]string{
		s.key(s.Name),
		span("%.0f", func(r result) float64 { return float64(r.elections) }),
		span("%.0f", func(r result) float64 { return float64(r.lost10) }),
		span("%.0f", func(r result) float64 { return float64(r.lost30) }),
		span("%.0f", func(r result) float64 { return float64(r.lostLeads) }),
		span("%.0f", func(r result) float64 { return 100 * r.served }),
		span("%.0f", func(r result) float64 { return 100 * r.unhealthy }),
		span("%.2f", took), ratio("redis", took), span("%.0f", rate), ratio(s.key(s.Paces), rate), outage,
	}, " | ") + " |"
}

func figures(rounds []result, figure func(result) float64) (values []float64) {
	for _, r := range rounds {
		values = append(values, figure(r))
	}
	return values
}

// median sorts values. It is 0 if there are none.
func median(values []float64) float64 {
	if slices.Sort(values); len(values) == 0 {
		return 0
	}
	return values[len(values)/2]
}
