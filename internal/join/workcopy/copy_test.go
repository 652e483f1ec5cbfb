package workcopy

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

func TestCopyKeepsJobsFirst(t *testing.T) {
	for _, mayPack := range []bool{false, true} {
		var records []fsm.Record
		for n := range int64(5000) {
			records = append(records, fsm.Record{Lock: rand.Text() + ":done", Owner: "web", Token: 10 + n})
		}
		records = append(records,
			fsm.Record{Lock: "job:job:AAAAAAAAAAAAAAAA:done", Owner: input.JobOwner, Token: 2},
			fsm.Record{Lock: "job:job-pause-AAAAAAAAAA:done", Owner: input.JobOwner, Token: 1})
		c := Of(3, 4, records, mayPack)
		text, _ := json.Marshal(c)
		kept, err := c.Beyond(3, 3)
		if err != nil || len(text) > MaxBytes+100 || len(kept)+c.LeftOut != 5002 || (c.Packed != nil) != mayPack {
			t.Fatalf("%d bytes, %d kept, %d left out, %v", len(text), len(kept), c.LeftOut, err)
		}
		if kept[0].Token != 1 || kept[1].Token != 2 || kept[2].Token != 5009 {
			t.Errorf("it begins with %+v", kept[:3])
		}
		if newer, _ := c.Beyond(3, 4); newer != nil {
			t.Error("the copy must replace only what is older")
		}
	}
}

func TestCopyLeavesOutHistoryBeforeJobs(t *testing.T) {
	for _, c := range []struct {
		jobs                 int
		mayPack, withHistory bool
	}{{5, true, true}, {50, true, true}, {500, true, false}, {50, false, true}, {300, false, false}} {
		var records []fsm.Record
		for n := range c.jobs {
			metadata := map[string]string{"state": "succeeded"}
			for h := range 10 {
				metadata[fmt.Sprint("h", h)] = rand.Text()
			}
			records = append(records, fsm.Record{Lock: fmt.Sprint(n, ":job:", rand.Text(), ":done"), Owner: input.JobOwner, Metadata: command.MetadataOf(metadata)})
		}
		copied := Of(1, 1, records, c.mayPack)
		kept, err := copied.Beyond(0, 0)
		if err != nil || len(kept) != c.jobs || (len(kept[0].Metadata) == 11) != c.withHistory || kept[0].Metadata.ToMap()["state"] == "" {
			t.Errorf("%+v: %d kept, %v", c, len(kept), err)
		}
	}
}
