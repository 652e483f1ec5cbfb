package workcopy

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

func TestCopyOfWorkKeepsJobsFirst(t *testing.T) {
	var records []fsm.Record
	for n := range int64(1000) {
		records = append(records, fsm.Record{Lock: fmt.Sprintf("%0200d:done", n), Owner: "web", Token: 10 + n})
	}
	records = append(records,
		fsm.Record{Lock: "job:job:AAAAAAAAAAAAAAAA:done", Owner: input.JobOwner, Token: 2},
		fsm.Record{Lock: "job:job-pause-AAAAAAAAAA:done", Owner: input.JobOwner, Token: 1})
	c := Of(3, 4, records)
	text, _ := json.Marshal(c)
	kept := c.Records
	if size := len(text); size > MaxBytes+1024 || len(kept)+c.LeftOut != 1002 || kept[0].Token != 1 || kept[1].Token != 2 || kept[2].Token != 1009 {
		t.Errorf("%d bytes, %d left out, and first %+v", size, c.LeftOut, kept[:3])
	}
	if len(c.Beyond(3, 3)) != len(kept) || c.Beyond(3, 4) != nil {
		t.Error("the copy must replace only what is older")
	}
}
