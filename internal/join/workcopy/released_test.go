package workcopy

import (
	"fmt"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/testutil/released"
)

// So a takeover with an older log knows which records were removed.
func TestReleasedRowsSayThatTheyAreComplete(t *testing.T) {
	takeover := NewStored(1<<63+11, Reference(21, 1000))
	takeover.IsOwn = true
	for _, file := range []string{"row-0.json", "row-1.json"} {
		takeover.Add(released.Read(t, "testdata/a8afdbf4/"+file), signer("ours"))
	}
	if older, same := takeover.Remaining(21, 21), takeover.Remaining(21, 22); len(older) != 80 || same != nil {
		t.Errorf("%d records remain for an older log, and %d for an equal one", len(older), len(same))
	}
}

func TestReleasedRowsAreReadWhole(t *testing.T) {
	const record, writtenAt = 1<<63 + 11, command.Time(1000)
	var want []fsm.Record
	for n := range 80 {
		want = append(want, fsm.Record{
			Lock: fmt.Sprintf("report <ü>/%d:done", n), Owner: "web-1", Token: int64(100 + n), Left: command.Span(time.Hour),
			Metadata: command.Metadata{{Key: "error", Value: "it’s 🔥"}},
		})
	}
	released.Each(t, "row-0.json", func(t *testing.T, first string) {
		takeover, leader := NewStored(record, Reference(21, writtenAt)), NewRows(record, signer("ours"))
		for number, file := range []string{first, filepath.Join(filepath.Dir(first), "row-1.json")} {
			takeover.Add(released.Read(t, file), signer("ours"))
			leader.Load(number, "1", released.Read(t, file))
		}
		if got, err := takeover.Beyond(0, 0); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("a takeover finds %v, %v", got, err)
		}
		if leader.Reconcile(want, writtenAt); !leader.IsSaved() {
			t.Error("a leader with the same records writes the rows again")
		}
	})
}
