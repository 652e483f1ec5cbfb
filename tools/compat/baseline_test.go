package compat

import (
	"path/filepath"
	"testing"
)

// lastRelease is the commit whose programs must keep working, except for the changelog's upgrade steps.
var lastRelease = baseline{commit: "9d71957a"}

// A baseline is a commit whose stored data must open.
type baseline struct {
	commit string
	// hasRecovery: it has live recoveries, and job controls and histories.
	hasRecovery bool
	// hasGroups: it has the packages group and mutex.
	hasGroups bool
	// hasSticky: its groups announce health, stickiness and capacity.
	hasSticky bool
}

// baselines have Join's files and job records.
var baselines = []baseline{
	{commit: "1b52ace3"},
	{commit: "49d9d721", hasRecovery: true},
	{commit: "4eb2a16a", hasRecovery: true, hasGroups: true},
	{commit: "cf7d444b", hasRecovery: true, hasGroups: true, hasSticky: true},
	{commit: "30c7e726", hasRecovery: true, hasGroups: true, hasSticky: true},
}

func (b baseline) fixture(name string) string { return filepath.Join("testdata", b.commit, name) }

func forEachBaseline(t *testing.T, test func(*testing.T, baseline)) {
	for _, b := range baselines {
		t.Run(b.commit, func(t *testing.T) { test(t, b) })
	}
}
