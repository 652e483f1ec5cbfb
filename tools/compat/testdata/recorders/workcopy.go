package workcopy

import (
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// The records fill more than one row. Their texts go beyond ASCII.
func samples(*testing.T) map[string][]byte {
	var records []fsm.Record
	for n := range 80 {
		records = append(records, fsm.Record{
			Lock: fmt.Sprintf("report <ü>/%d:done", n), Owner: "web-1", Token: int64(100 + n), Left: command.Span(time.Hour),
			Metadata: command.Metadata{{Key: "error", Value: "it’s 🔥"}},
		})
	}
	rows, files := NewRows(1<<63+11, signer("ours")), map[string][]byte{}
	for rows.Put(records, 1000); !rows.IsSaved(); {
		orPanic(0, rows.SaveOne(21, 22, 1000, func(w Write) (string, error) {
			files[fmt.Sprintf("row-%d.json", w.Number)] = w.Data
			return "1", nil
		}))
	}
	return files
}
