package fence

import (
	"hash/maphash"
	"sync/atomic"
)

// recentTokens remembers some of the tokens that were committed last, in fixed memory. Its answers
// only choose the statement to try first, so a wrong one costs time, and nothing else.
type recentTokens struct {
	seed  maphash.Seed
	slots [1024]atomic.Uint64
}

func newRecentTokens() *recentTokens { return &recentTokens{seed: maphash.MakeSeed()} }

func (r *recentTokens) add(name string, token int64) {
	slot, value := r.find(name, token)
	slot.Store(value)
}

func (r *recentTokens) has(name string, token int64) bool {
	slot, value := r.find(name, token)
	return slot.Load() == value
}

func (r *recentTokens) find(name string, token int64) (slot *atomic.Uint64, value uint64) {
	hash := maphash.String(r.seed, name)
	return &r.slots[hash%uint64(len(r.slots))], hash + uint64(token)
}
