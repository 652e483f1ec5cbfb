package overview

import (
	"slices"

	"github.com/raftlock/raftlock/internal/call/diagnostics"
)

// nameClients fills Names.
func (v *View) nameClients() {
	v.Names = map[string]string{}
	add := func(clientID string) {
		if name := diagnostics.ShortName(clientID); name != clientID {
			v.Names[clientID] = name
		}
	}
	for _, l := range v.Locks {
		add(l.Holder)
		for _, holder := range slices.Concat(l.OtherHolders, l.LastGaveUp) {
			add(holder)
		}
		for _, w := range l.Queue {
			add(w.Client)
		}
	}
	for _, job := range v.Jobs {
		add(job.RunningOn)
		for _, attempt := range job.History {
			add(attempt.Instance)
		}
	}
	for _, c := range v.History.Contended {
		add(c.LongestHolder)
	}
	for _, e := range v.History.Events {
		add(e.Holder)
	}
}
