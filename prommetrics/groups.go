package prommetrics

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/grouprecord"
)

// NewGroups returns a collector for all groups of package group that c is permitted to read. Each
// scrape reads the locks of their instances and items. If that fails, or takes more than 3 s, it
// has no series for groups.
func NewGroups(c client.RaftLockClient) prometheus.Collector {
	desc := func(name, help string) *prometheus.Desc { return prometheus.NewDesc(name, help, []string{"name"}, nil) }
	return &groupCollector{
		client:  c,
		items:   desc("raftlock_group_items", "The length of the longest list of items that a group spreads."),
		unowned: desc("raftlock_group_unowned_items", "How many of those items no instance owns."),
	}
}

type groupCollector struct {
	client         client.RaftLockClient
	items, unowned *prometheus.Desc
}

// Describe implements prometheus.Collector.
func (c *groupCollector) Describe(out chan<- *prometheus.Desc) {
	out <- c.items
	out <- c.unowned
}

// Collect implements prometheus.Collector.
func (c *groupCollector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeLimit)
	defer cancel()
	if !mayList(ctx, c.client) {
		return
	}
	groups, _ := grouprecord.List(ctx, c.client, "*") // an error would fail the whole scrape
	for _, g := range groups {
		if !g.Spreads { // the alert notices series that vanish, but would take zeros for an empty list
			continue
		}
		out <- prometheus.MustNewConstMetric(c.items, prometheus.GaugeValue, float64(g.Items), g.Name)
		out <- prometheus.MustNewConstMetric(c.unowned, prometheus.GaugeValue, float64(g.Unowned), g.Name)
	}
}
