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
	files["job.json"] = orPanic(json.Marshal(steeredJob()))
	return files
}

// steeredJob returns the locks of a job with all optional keys, and with each kind of control.
func steeredJob() map[string]map[string]string {
	at := func(millis int64) time.Time { return time.UnixMilli(millis).UTC() }
	regular := History{}.Begin(Attempt{Due: at(0), Started: at(1000), Instance: "web-2"}).End(ResultGivenUp, 2500*time.Millisecond, "no disk, again")
	manual := History{}.Begin(Attempt{Due: at(10_000), Started: at(11_000), Instance: "web-3", Request: "RRRRRRRRRR"})
	locks := map[string]map[string]string{NewLock("report"): Record{
		State: Started, Revision: 3, Schedule: "@daily (UTC)", Error: "no disk, again", Due: at(60_000), GaveUp: at(0), Claim: "k3",
		Streak: 4, TookMillis: 1500, History: regular.Begin(Attempt{Due: at(60_000), Started: at(61_500), Instance: "web, 1"}),
	}.Metadata()}
	for _, c := range []Control{
		{Kind: Pause, Serial: 3, ID: "PPPPPPPPPP", Time: at(70_000), Paused: true},
		{Kind: Request, Serial: 2, ID: "AAAAAAAAAA", Time: at(20_000)},
		{Kind: Manual, Serial: 1, ID: "RRRRRRRRRR", Time: at(10_000), History: manual.End(ResultFailed, 7*time.Millisecond, "late")},
	} {
		locks[NewControlLock("report", c.Kind)] = c.Metadata()
	}
	return locks
}
