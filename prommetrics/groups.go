package prommetrics

import (
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/grouprecord"
)

// electionMemory is how long an election without a leader keeps its series. The cluster stores nothing of it.
const electionMemory = time.Hour

// NewGroups returns a collector for all groups and elections of package group that c is permitted to read. Each
// scrape reads the locks of their instances and items. If that fails, or takes more than 3 s, it
// has no series for groups.
func NewGroups(c client.RaftLockClient) prometheus.Collector {
	desc := func(name, help string) *prometheus.Desc { return prometheus.NewDesc(name, help, []string{"name"}, nil) }
	return &groupCollector{
		client:  c,
		items:   desc("raftlock_group_items", "The length of the longest list of items that a group spreads."),
		unowned: desc("raftlock_group_unowned_items", "How many of those items no instance owns."),
		leader:  desc("raftlock_election_has_leader", "1 if an election has a leader, and 0 for an hour after it last had one."),
		led:     map[string]time.Time{},
	}
}

type groupCollector struct {
	client                 client.RaftLockClient
	items, unowned, leader *prometheus.Desc

	mu  sync.Mutex
	led map[string]time.Time // when each election last had a leader
}

// Describe implements prometheus.Collector.
func (c *groupCollector) Describe(out chan<- *prometheus.Desc) {
	out <- c.items
	out <- c.unowned
	out <- c.leader
}

// Collect implements prometheus.Collector.
func (c *groupCollector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeLimit)
	defer cancel()
	if !mayList(ctx, c.client) {
		return
	}
	groups, err := grouprecord.List(ctx, c.client, "*")
	if err != nil {
		return // an error would fail the whole scrape
	}
	for name, value := range c.elections(groups, time.Now()) {
		out <- prometheus.MustNewConstMetric(c.leader, prometheus.GaugeValue, value, name)
	}
	for _, g := range groups {
		if !g.Spreads { // the alert notices series that vanish, but would take zeros for an empty list
			continue
		}
		out <- prometheus.MustNewConstMetric(c.items, prometheus.GaugeValue, float64(g.Items), g.Name)
		out <- prometheus.MustNewConstMetric(c.unowned, prometheus.GaugeValue, float64(g.Unowned), g.Name)
	}
}

// elections returns 1 for each election that has a leader, and 0 for each that has lost it.
func (c *groupCollector) elections(groups []grouprecord.Status, now time.Time) map[string]float64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	values := map[string]float64{}
	for name, last := range c.led {
		if now.Sub(last) > electionMemory {
			delete(c.led, name)
		} else {
			values[name] = 0
		}
	}
	for _, g := range groups {
		if g.Leader != "" {
			c.led[g.Name], values[g.Name] = now, 1
		}
	}
	return values
}
