package testcluster

import (
	"hash/fnv"
	"math/rand/v2"
)

// WithSeed sets the seed for random faults: which messages are dropped, duplicated or delayed, how
// long disk writes take, and what survives a power failure. The same seed produces the same faults
// as long as the members behave the same, which they mostly do in virtual time. By default, each
// cluster has a random seed, which is printed if the test fails.
func WithSeed(seed uint64) Option {
	return func(c *Cluster) { c.seed = seed }
}

// dice are those of one thing that befalls a member, for as long as the cluster
// lives. They must be used under a lock.
func dice(seed uint64, of, name string) *rand.Rand { return rand.New(diceSource(seed, of, name)) }

func diceSource(seed uint64, of, name string) *rand.PCG {
	h := fnv.New64a()
	_, _ = h.Write([]byte(of + "\x00" + name)) // a hash has no errors
	return rand.NewPCG(seed, h.Sum64())
}

// tellSeed tells a test that failed how to have the same faults again.
func (c *Cluster) tellSeed() {
	if c.tb.Failed() {
		c.tb.Logf("testcluster: to repeat the same faults: testcluster.New(t, %d, testcluster.WithSeed(%d))", len(c.members.list()), c.seed)
	}
}
