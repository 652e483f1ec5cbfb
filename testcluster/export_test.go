package testcluster

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/consensus/loop"
)

// CountRests counts how often the members begin to rest, if they do.
func CountRests(n *atomic.Int32) Option {
	return func(c *Cluster) {
		if c.rest == nil {
			return
		}
		c.rest = loop.NewRest(func() bool {
			may := c.mayRest()
			if may {
				n.Add(1)
			}
			return may
		})
	}
}

// Unseen is a client of member i that the cleanup does not know of.
func (c *Cluster) Unseen(i int) client.Client {
	if !c.isAlive("Unseen") {
		return nil
	}
	return c.node(i).Client()
}

// FailDiskWith is FailDisk with an error that the faults do not explain.
func (c *Cluster) FailDiskWith(i int, err error) {
	if !c.isAlive("FailDiskWith") {
		return
	}
	c.members.list()[i].faults.fail(err)
}

// Journal is what keeps the members' log.
type Journal = journal

// NewJournal returns an empty one.
func NewJournal() *Journal { return &journal{} }

// Show is show.
func (j *journal) Show(tb testing.TB) { j.show(tb) }

// Logged is what is in the log of a member that is down: how many entries, and the
// term that it knows.
func (c *Cluster) Logged(i int) (entries int, term uint64) {
	c.tb.Helper()
	_, found := c.load(i)
	return len(found.Entries), found.Hard.GetTerm()
}

// WithStallCheck sets the real time between two looks for a hang.
func WithStallCheck(d time.Duration) ExploreOption {
	return func(c *exploreConfig) { c.stallCheck = d }
}

// WithExtraSeeds lowers the limit of the seeds that Explore adds.
func WithExtraSeeds(n int) ExploreOption { return func(c *exploreConfig) { c.maxExtra = n } }

// WithoutReruns saves the time that the reduction of a failure takes.
func WithoutReruns() ExploreOption { return func(c *exploreConfig) { c.reruns = 0 } }
