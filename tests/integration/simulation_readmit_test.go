package integration_test

import (
	"slices"
	"testing"

	"github.com/raftlock/raftlock/testcluster"
)

// TestSimulationWithReadmit is TestSimulation without an operator who changes the members.
// Members lose their disks, and must come back by themselves in the middle of all other faults.
func TestSimulationWithReadmit(t *testing.T) {
	simulateSeeds(t, func(t *testing.T, seed uint64) *lab {
		l := newLab(t, seed, testcluster.WithReadmit())
		losses := &diskLosses{left: l.dice.Perm(len(l.nemesis.members))}
		for i, f := range l.nemesis.plagues {
			if slices.Contains([]string{"lost disk", "add", "remove", "replace"}, f.kind) {
				l.nemesis.plagues[i] = fault{"readmission", losses.strike}
			}
		}
		return l
	})
}

// diskLosses takes the disk of each member once: a second readmission would wait for a minute.
type diskLosses struct{ left []int }

// strike takes the disks of a minority, while all members vote. The next relent fails the test
// unless they vote again.
func (d *diskLosses) strike(n *nemesis) bool {
	if len(d.left) == 0 {
		return false
	}
	n.relent()
	count := min(len(d.left), 1+n.dice.IntN(len(n.members)/2))
	for _, i := range d.left[:count] {
		n.c.LoseDisk(i)
		if n.down[i] = true; n.dice.IntN(4) > 0 {
			n.restart(i)
		}
	}
	d.left = d.left[count:]
	return true
}
