package instance

import "slices"

// Voters is lockservice.Config.Voters. It includes the learners. A successor is a learner before its
// predecessor is removed, so even the last view of a removed leader names it.
func (in *Instance) Voters() (addrs []string, changed <-chan struct{}) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if k := &in.mu.knowledge; in.hasLeader(k) {
		for _, s := range k.view.Seats {
			if s.ClientAddress != "" {
				addrs = append(addrs, s.ClientAddress)
			}
		}
	}
	slices.Sort(addrs)
	return slices.Compact(addrs), in.mu.votersChanged
}

// announceVoters wakes the clients that watch the voters, if those have changed.
func (in *Instance) announceVoters() {
	addrs, _ := in.Voters()
	if slices.Equal(addrs, in.announced) {
		return
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	close(in.mu.votersChanged)
	in.announced, in.mu.votersChanged = addrs, make(chan struct{})
}
