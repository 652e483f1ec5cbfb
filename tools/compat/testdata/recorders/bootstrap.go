package bootstrap

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/raftlock/raftlock/internal/join/census"
)

func samples(*testing.T) map[string][]byte {
	var answers []census.Answer
	for i, id := range []uint64{1<<63 + 1, 7, 10} {
		answers = append(answers, census.Answer{Report: census.Report{ID: id, Name: fmt.Sprint("web-", i), Address: fmt.Sprintf("web-%d.test:7101", i)}})
	}
	verdict := Decide(7, 0, answers)
	var reports []census.Report
	for _, a := range answers {
		a.Report.Promise = verdict.Promise
		reports = append(reports, a.Report)
	}
	return map[string][]byte{
		"founding.json": orPanic(json.Marshal(map[string]any{"reports": reports, "founder": verdict.Founder.Name})),
	}
}
