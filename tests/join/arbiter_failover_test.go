package join

import (
	"slices"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// failOver plays the loss of the zone with the database's primary and the instances inside. The asynchronous
// replica lacks all writes from then on. It is promoted 10 s after the primary has stopped, so there are never two.
func (s *site) failOver(inside []*testcluster.Instance, whilePrimaryRuns func()) {
	promoteReplica := s.Arbiter().Backup()
	s.Partition(inside...)
	s.Arbiter().Cut(slices.DeleteFunc(s.Instances(), func(i *testcluster.Instance) bool { return slices.Contains(inside, i) })...)
	whilePrimaryRuns()
	s.Arbiter().Down()
	time.Sleep(10 * time.Second)
	promoteReplica()
	s.Arbiter().Heal()
	s.Arbiter().Cut(inside...)
}

// In each case, the side with the primary serves until its mandate ends, and the other side does not know.
func TestFailoverOfTheDatabaseGivesNoSecondHolder(t *testing.T) {
	for name, c := range map[string]struct {
		instances int
		inside    func(s *site, voters []*testcluster.Instance) []*testcluster.Instance
	}{
		"the leader of a pair":   {2, func(_ *site, v []*testcluster.Instance) []*testcluster.Instance { return v[:1] }},
		"the follower of a pair": {2, func(_ *site, v []*testcluster.Instance) []*testcluster.Instance { return v[1:] }},
		"a quorum":               {3, func(_ *site, v []*testcluster.Instance) []*testcluster.Instance { return v[:2] }},
		"one of three":           {3, func(_ *site, v []*testcluster.Instance) []*testcluster.Instance { return v[2:] }},
		"a non-member": {4, func(s *site, v []*testcluster.Instance) []*testcluster.Instance {
			return slices.DeleteFunc(s.Instances(), func(i *testcluster.Instance) bool { return slices.Contains(v, i) })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			if c.instances > 2 {
				mostlyIdle(t)
			}
			arbitrated(t, c.instances, func(t *testing.T, s *site) {
				time.Sleep(arbiterGrace / 4)
				inside := c.inside(s, s.Settle())
				outside := s.Instances()[slices.IndexFunc(s.Instances(), func(i *testcluster.Instance) bool { return !slices.Contains(inside, i) })]
				var first *client.Held
				s.failOver(inside, func() {
					time.Sleep(10 * time.Second)
					first = s.awaitLock(inside[0].Client(), "invoice", healTime)
				})
				second := s.awaitLock(outside.Client(), "invoice", healTime)
				if first.Err() == nil || second.Token() <= first.Token() {
					t.Fatalf("tokens %d and %d; the first holder has %v", first.Token(), second.Token(), first.Err())
				}
				s.Heal()
				s.Arbiter().Heal()
				s.Settle()
				s.grantsWithin(10*time.Second, inside[0].Client())
			})
		})
	}
}

// The record's clock must not have run while the other side was renewing.
func TestFailoverBeginsTheWaitForATakeoverAgain(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 1, func(t *testing.T, s *site) {
		old, newcomer := s.Instances()[0], startHidden(s.Deployment, 1)[0]
		s.Arbiter().Cut(old)
		time.Sleep(arbiterGrace * 3 / 4)
		s.Arbiter().Heal()
		var first *client.Held
		s.failOver([]*testcluster.Instance{old}, func() {
			first = s.awaitLock(old.Client(), "invoice", healTime)
			time.Sleep(arbiterGrace / 2)
		})
		promoted := time.Now()
		if s.awaitLock(newcomer.Client(), "invoice", healTime); first.Err() == nil || time.Since(promoted) < arbiterGrace+usualTTL {
			t.Fatalf("it serves %v after the failover; the first holder has %v", time.Since(promoted), first.Err())
		}
	})
}

// A non-member stays with the primary, and takes over. The voters cannot tell that it is missing: it was cut off
// long before, and one of them has restarted.
func TestQuorumDoesNotServeBesideALostTakeover(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 4, func(t *testing.T, s *site) {
		voters := s.Settle()
		inside := slices.DeleteFunc(s.Instances(), func(i *testcluster.Instance) bool { return slices.Contains(voters, i) })
		s.Partition(inside...)
		time.Sleep(10 * time.Second)
		var first *client.Held
		s.failOver(inside, func() {
			s.Kill(voters[2])
			restarted := s.Restart(voters[2])
			s.Cut(restarted, inside[0])
			s.Arbiter().Cut(restarted)
			first = s.awaitLock(inside[0].Client(), "invoice", healTime+2*arbiterGrace)
		})
		if second := s.awaitLock(voters[0].Client(), "invoice", healTime); first.Err() == nil || second.Token() <= first.Token() {
			t.Fatalf("tokens %d and %d; the first holder has %v", first.Token(), second.Token(), first.Err())
		}
		s.Heal()
		s.Arbiter().Heal()
		s.grantsWithin(15*time.Second, inside[0].Client())
	})
}
