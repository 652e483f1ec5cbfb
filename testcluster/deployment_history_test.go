package testcluster

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/history"
)

func TestRecoveryExcusesOnlyStaleReadsAcrossIt(t *testing.T) {
	const s = time.Second
	grant := history.Op{Call: history.Acquire, From: s, To: 2 * s, Outcome: history.OK, Lock: "a", ClientID: "x", Token: 1, TTL: time.Hour, Expires: time.Hour}
	stale := []history.Op{
		grant,
		{Call: history.Release, From: 3 * s, To: 4 * s, Outcome: history.OK, Lock: "a", ClientID: "x", Token: 1},
		{Call: history.Look, From: 6 * s, To: 7 * s, Outcome: history.OK, Lock: "a", Seen: []history.Sight{{Lock: "a", Owner: "x", Held: true, Token: 1}}},
	}
	second := grant
	second.From, second.To, second.ClientID, second.Token = 6*s, 7*s, "y", 2
	for name, row := range map[string]struct {
		ops      []history.Op
		recovery time.Duration
		passes   bool
	}{
		"stale read across it":  {stale, 5 * s, true},
		"stale read after it":   {stale, s / 2, false},
		"stale read before it":  {stale, 8 * s, false},
		"two holders across it": {[]history.Op{grant, second}, 5 * s, false},
	} {
		d := deploymentHistory{recoveries: []time.Duration{row.recovery}}
		if err := d.check(&history.History{Ops: row.ops}); (err == nil) != row.passes {
			t.Errorf("%s: %v", name, err)
		}
	}
}
