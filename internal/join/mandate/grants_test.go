package mandate

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/adapter/logstate"
	"github.com/raftlock/raftlock/internal/join/workcopy"
	"github.com/raftlock/raftlock/internal/model/command"
)

// The fixtures are what the only voter has written with a lock, two permits and, for the rows, 2 000 more locks.
func TestGrantsOfVersion1(t *testing.T) {
	for file, locks := range map[string]int{"grants-version1.json": 2, "grants-version1-rows.json": 2_002} {
		data, err := os.ReadFile("testdata/" + file)
		if err != nil {
			t.Fatal(err)
		}
		lines := bytes.Split(bytes.TrimSpace(data), []byte("\n"))
		r, err := OpenRecord(lines[0], nil)
		if err != nil || r.Closed.Pause.Of("report") < 9*time.Minute {
			t.Fatalf("%s does not cover its grants for a reader without them: %+v, %v", file, r, err)
		}
		stored := workcopy.NewStored(r.ID, r.Work)
		for _, row := range lines[1:] {
			if _, err := stored.SnapshotOf(r.Closed.Grants); err == nil {
				t.Errorf("%s opens without all its rows", file)
			}
			stored.Add(row, nil)
		}
		snapshot, err := stored.SnapshotOf(r.Closed.Grants)
		if err != nil {
			t.Fatal(err)
		}
		s, err := logstate.ReadSnapshot(snapshot)
		if err != nil {
			t.Fatal(err)
		}
		report, pool := s.Table.Peek("report"), s.Table.View().Holders("pool")
		hasReport := report.Owner == "shop" && report.Metadata.ToMap()["page"] == "7"
		hasPool := len(pool) == 2 && pool[1].Share == command.Share{Weight: 2, Limit: 5}
		if s.Table.HeldCount() != locks || !hasReport || !hasPool {
			t.Errorf("%s has %d locks, with %+v and %+v", file, s.Table.HeldCount(), report, pool)
		}
	}
}
