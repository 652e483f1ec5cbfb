package instance

import (
	"slices"
	"sync"
)

// Voters is lockservice.Config.Voters. It includes the learners. A successor is a learner before its
// predecessor is removed, so even the last view of a removed leader names it.
func (in *Instance) Voters() (addrs []string, changed <-chan struct{}) {
	changed = in.announcer.next() // first, so that no change is missed
	if k := in.currentState(); in.hasLeader(&k) {
		for _, s := range k.view.Seats {
			if s.ClientAddress != "" {
				addrs = append(addrs, s.ClientAddress)
			}
		}
	}
	slices.Sort(addrs)
	return slices.Compact(addrs), changed
}

// announcer wakes the clients that watch the voters. The zero value is ready.
type announcer struct {
	mu      sync.Mutex
	addrs   []string
	changed chan struct{}
}

// next returns a channel that is closed at the next change.
func (a *announcer) next() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.changed == nil {
		a.changed = make(chan struct{})
	}
	return a.changed
}

func (a *announcer) announce(addrs []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !slices.Equal(addrs, a.addrs) && a.changed != nil {
		close(a.changed)
		a.changed = nil
	}
	a.addrs = addrs
}
