package e2e

import (
	"errors"
	"fmt"
	"os"
	"time"
)

// shortestSpike outlasts several election timeouts.
const shortestSpike = 2 * time.Second

// occupyHosts fills the run queues of at most n members, as a traffic spike does. Their timers
// fire on time, while everything from the network waits.
func (a *arena) occupyHosts(n int) func() {
	delay, spike := time.Duration(50+a.d.IntN(600))*time.Millisecond, time.After(shortestSpike)
	var orders []string
	for _, s := range a.unclaimed(n) {
		order := fmt.Sprintf("%s.%d.busy", s.bin, s.pid())
		if err := os.Symlink(delay.String(), order); err != nil {
			a.t.Fatal(err)
		}
		orders = append(orders, order)
	}
	return func() {
		<-spike
		for _, order := range orders {
			a.eventually("the run queue is full", func() error {
				_, err := os.Lstat(order + ".felt")
				return err
			})
			if err := errors.Join(os.Remove(order), os.Remove(order+".felt")); err != nil {
				a.t.Fatal(err)
			}
		}
	}
}
