package main

import "fmt"

// The places of the callers that a silent leader pauses. See measureSilence.
const (
	atAFollower  = "follower"
	atANonMember = "non-member"
	atAClient    = "remote"
)

var leaderSilence = load{1, silentLeader}

// silenceTable sums up the pauses of all callers in all rounds.
func (r *report) silenceTable() string {
	rows := [][]string{{"frozen leader", "caller", "samples", "median, s", "longest, s"}}
	for _, s := range r.systems {
		for _, place := range []string{atAFollower, atANonMember, atAClient} {
			var pauses []float64
			for _, round := range r.samples[cell{s.name, leaderSilence}] {
				pauses = append(pauses, round.Pauses[place]...)
			}
			if len(pauses) > 0 {
				f := summarize(pauses)
				rows = append(rows, []string{s.label, place, fmt.Sprint(len(pauses)), fmt.Sprintf("%.2f", f.median), fmt.Sprintf("%.2f", f.high)})
			}
		}
	}
	return table(rows)
}
