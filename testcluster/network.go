package testcluster

import (
	"time"

	"github.com/raftlock/raftlock/internal/testutil/memnet"
)

// Everyone can be passed instead of a member number to apply a network fault to all members. For
// example, Cut(Everyone, 2) drops all messages to member 2, but none from it.
const Everyone = -1

// Cut drops all messages in one direction between two members until Mend or Heal is called. The
// other direction keeps working on existing connections, but neither member can open a new
// connection to the other.
func (c *Cluster) Cut(from, to int) {
	if c.beforeFault("Cut") {
		c.links("Cut", from, to, c.network.Cut)
	}
}

// Mend undoes Cut, Delay, Drop, Duplicate and Reorder for one direction of a link.
func (c *Cluster) Mend(from, to int) {
	c.links("Mend", from, to, func(a, b string) {
		c.network.Mend(a, b)
		c.network.SetWeather(a, b, memnet.Weather{})
	})
}

// Delay delays each message in one direction of a link by delay, plus a random time up to jitter,
// until Mend or Heal is called. Messages on one connection stay in order. A delay of more than half
// the election timeout of 100 ms causes leader changes. Zero values remove the delay.
func (c *Cluster) Delay(from, to int, delay, jitter time.Duration) {
	c.weather("Delay", from, to, func(w *memnet.Weather) { w.Delay, w.Jitter = max(0, delay), max(0, jitter) })
}

// Drop loses each message in one direction of a link with probability p, until Mend or Heal is
// called. Connections are reliable streams, so a loss breaks the connection and discards its later
// messages, and the members reconnect. To drop messages silently, use Cut. A probability of zero
// removes the fault.
func (c *Cluster) Drop(from, to int, p float64) {
	if c.beforeFault("Drop") {
		c.weather("Drop", from, to, func(w *memnet.Weather) { w.Drop = p })
	}
}

// Duplicate causes duplicate messages in one direction of a link until Mend or Heal is called. With
// probability p, a message is delivered but its sender sees a broken connection, so anything that
// it resends arrives twice. A probability of zero removes the fault.
func (c *Cluster) Duplicate(from, to int, p float64) {
	if c.beforeFault("Duplicate") {
		c.weather("Duplicate", from, to, func(w *memnet.Weather) { w.Duplicate = p })
	}
}

// Reorder is like Duplicate, but also delays the messages in flight by up to late, so that messages
// on the next connection overtake them. A probability of zero removes the fault.
func (c *Cluster) Reorder(from, to int, p float64, late time.Duration) {
	if c.beforeFault("Reorder") {
		c.weather("Reorder", from, to, func(w *memnet.Weather) { w.Reorder, w.Late = p, max(0, late) })
	}
}

func (c *Cluster) weather(method string, from, to int, change func(*memnet.Weather)) {
	c.links(method, from, to, func(a, b string) {
		w := c.network.Weather(a, b)
		change(&w)
		c.network.SetWeather(a, b, w)
	})
}

// links does something to the links that a fault names.
func (c *Cluster) links(method string, from, to int, do func(a, b string)) {
	if !c.isAlive(method) {
		return
	}
	for i, a := range c.members.list() {
		for j, b := range c.members.list() {
			if i != j && (from == Everyone || from == i) && (to == Everyone || to == j) {
				do(a.addr, b.addr)
			}
		}
	}
}

// glanceAtMembers is how long Node.Members may take. It makes two round trips.
func (c *Cluster) glanceAtMembers() time.Duration {
	var slowest time.Duration
	for _, a := range c.members.list() {
		for _, b := range c.members.list() {
			w := c.network.Weather(a.addr, b.addr)
			slowest = max(slowest, w.Delay+w.Jitter)
		}
	}
	return glance + 4*slowest
}
