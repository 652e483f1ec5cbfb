package raftlock

import (
	"testing"

	"github.com/raftlock/raftlock/internal/consensus/replica"
)

func TestMemoryLowersOnlyTheDefaultsOfSnapshots(t *testing.T) {
	between := func(least, most uint64) replica.LogSize { return replica.LogSize{Least: least << 20, Most: most << 20} }
	for _, c := range []struct {
		cfg          Config
		minLog, keep replica.LogSize
	}{
		{Config{}, between(4, 64), between(4, 64)},
		{Config{Memory: 64 << 20}, between(4, 4), between(2, 2)},
		{Config{Memory: 256 << 20}, between(4, 16), between(4, 8)},
		{Config{Memory: 8 << 30}, between(4, 64), between(4, 64)},
		{Config{Memory: 256 << 20, Snapshots: Snapshots{MinLogBytes: 100 << 20}}, between(100, 100), between(4, 8)},
		{Config{Snapshots: Snapshots{KeepLogBytes: 1 << 20}}, between(4, 64), between(1, 1)},
	} {
		cfg := c.cfg
		if told := cfg.WithDefaults().Snapshots; uint64(told.MinLogBytes) != c.minLog.Most || uint64(told.KeepLogBytes) != c.keep.Most {
			t.Errorf("Memory %d, %+v: WithDefaults tells %+v", cfg.Memory, cfg.Snapshots, told)
		}
		cfg.setDefaults()
		if got := cfg.compaction(); got.MinLog != c.minLog || got.KeepLog != c.keep {
			t.Errorf("Memory %d, %+v: got %+v", c.cfg.Memory, c.cfg.Snapshots, got)
		}
	}
}
