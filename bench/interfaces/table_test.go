//go:build linux

package main

import (
	"strings"
	"testing"
)

func TestTableHasTheMediansOfTheRounds(t *testing.T) {
	one := []result{{median: 9}, {median: 0.000_996, serverCPU: 0.000_123}, {median: 0.000_1, serverCPU: 1}}
	r := &row{name: "Embedded", secure: true, results: [][]result{one, {{rate: 45_678}}, {{rate: 995}}}}
	if got, want := table([]*row{r}, 16), "| Embedded | yes | 1.0 | – | 0.12 | 46 000 | 1 000 |\n"; !strings.HasSuffix(got, want) {
		t.Errorf("the table is\n%swant the row\n%s", got, want)
	}
}
