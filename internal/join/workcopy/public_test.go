package workcopy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

func TestPublicCopyHasNoErrorsAndNoNewNames(t *testing.T) {
	once := func(name string) fsm.Record {
		return fsm.Record{Lock: name + input.DoneSuffix, Owner: "web", Left: 1, Metadata: command.Metadata{{Key: input.UntilKey, Value: "later"}}}
	}
	job := fsm.Record{Lock: "report:job:1:done", Owner: input.JobOwner, Left: 1, Metadata: command.MetadataOf(map[string]string{
		"due": "monday", "error": "private", "h0": "private", "h9": "private",
	})}
	last, _, _ := Of(1, 1, []fsm.Record{once("shown")})

	c, room, leftOut := PublicOf(1, 2, []fsm.Record{once("private"), once("shown"), job}, &last)
	text := fmt.Sprint(c.Records)
	if strings.Contains(text, "private") || !strings.Contains(text, "shown:done") || !strings.Contains(text, "monday") {
		t.Errorf("the copy has %s", text)
	}
	if c.LeftOut != 1 || len(leftOut) != 1 || !leftOut["private:done"] || room == 0 {
		t.Errorf("%d are left out, %v, with room for %d bytes", c.LeftOut, leftOut, room)
	}
	if job.Metadata.ToMap()["error"] != "private" {
		t.Error("the table's metadata has changed")
	}
}
