package jobrecord

import (
	"encoding/json"
	"testing"
	"time"
)

func samples(*testing.T) map[string][]byte {
	at := func(second int64) time.Time { return time.Unix(second, 5e8).UTC() }
	files := map[string][]byte{}
	for _, state := range []State{Started, Failed, Done} {
		r := Record{
			State: state, Revision: 7, Failures: 2, Interruptions: 1, Schedule: "@daily (UTC)", Error: "no disk",
			Due: at(1), RetryAt: at(2), Changed: at(3), Next: at(4), Owed: at(5), SucceededAt: at(6), FailedAt: at(7),
		}
		files[string(state)+".json"] = orPanic(json.Marshal(map[string]any{
			"lock": NewLock("report"), "pattern": Filter("report").LockIDPattern, "metadata": r.Metadata(),
		}))
	}
	return files
}
