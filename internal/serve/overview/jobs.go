package overview

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/jobrecord"
)

const (
	lateJob      = 300 // seconds
	manyFailures = 3   // in a row
)

// jobs are those that a view shows, and the findings about all.
type jobs struct {
	shown    []jobrecord.Status
	matching int
	findings []Finding
	running  map[string][]string // the names of those that run, by client ID
}

func readJobs(ctx context.Context, from Source, s search) (j jobs, _ error) {
	all, err := jobrecord.List(ctx, from, "*")
	slices.SortStableFunc(all, func(a, b jobrecord.Status) int {
		return cmp.Or(cmp.Compare(b.Ahead, a.Ahead), b.GaveUp.Compare(a.GaveUp), compareBools(b.FailuresInARow > 0, a.FailuresInARow > 0),
			cmp.Compare(b.Overdue, a.Overdue), compareBools(b.OtherSchedule != "" || b.Doubled, a.OtherSchedule != "" || a.Doubled))
	})
	j.running = map[string][]string{}
	var unnamed int32
	var pinned []jobrecord.Status
	for _, job := range all {
		j.noteRunner(job)
		f, isNamed := judgeJob(job)
		if isNamed && len(j.findings) == maxNamed {
			unnamed, isNamed = unnamed+1, false
		}
		if isNamed {
			j.findings = append(j.findings, f)
		}
		isFound := s.finds(job.Name) || s.findsClient(job.RunningOn)
		if isFound {
			j.matching++
		}
		if isFound && len(j.shown) < maxJobs {
			j.shown = append(j.shown, job.WithHistory())
		} else if isNamed {
			pinned = append(pinned, job.WithHistory())
		}
	}
	j.shown = append(j.shown, pinned...)
	if unnamed > 0 {
		j.findings = append(j.findings, warning("Also with a problem: %s.", count(unnamed, "more job")).
			advise("Deal with the jobs above first, and the next ones take their place. This warning ends when all that are left are named."))
	}
	return j, err
}

func (j *jobs) noteRunner(job jobrecord.Status) {
	if job.RunningOn != "" {
		j.running[job.RunningOn] = append(j.running[job.RunningOn], job.Name)
	}
}

func judgeJob(job jobrecord.Status) (f Finding, found bool) {
	const rename = "Give each job its own name. This warning ends once the job has run for a while without the other."
	advice := "To see the earlier attempts, run raftlock job history. Fix the cause, and the next success ends this warning."
	switch {
	case job.Ahead > 0:
		f = warning(`The record of the job "%s" is %s in the future, so the job does not run.`, job.Name, Span(job.Ahead))
		advice = "Correct the clocks, and run raftlock job delete. This warning ends when the record is deleted, or its time has come."
	case !job.GaveUp.IsZero() && !job.Paused:
		f = warning(`The job "%s" has given up its run of %s.%s`, job.Name, job.GaveUp.UTC().Format(time.DateTime+" MST"), lastError(job))
		advice = "Fix the cause, and repeat that run with raftlock job run. The next success ends this warning."
	case job.FailuresInARow >= manyFailures && !job.Paused:
		f = warning(`The job "%s" has failed %d times in a row.%s`, job.Name, job.FailuresInARow, lastError(job))
	case job.FailuresInARow > 0 && hasFailedByHand(job):
		f = warning(`A manual run of the job "%s" has failed.%s`, job.Name, lastError(job))
	case job.Overdue > lateJob:
		f = warning(`The job "%s" is overdue by %s.%s`, job.Name, Span(job.Overdue), lastError(job))
		advice = "Check that an instance runs it, and that its last attempt does not hang. If the job is retired, run raftlock job delete. " +
			"This warning ends when the job has caught up, or is deleted."
	case job.OtherSchedule != "":
		f = warning(`Two jobs seem to share the name "%s": its expressions "%s" and "%s" keep alternating.`, job.Name, job.Schedule, job.OtherSchedule)
		advice = rename
	case job.Doubled:
		f = warning(`Two jobs seem to share the name "%s": one client runs it twice.`, job.Name)
		advice = rename
	case endsWithStoppedManualRun(job):
		f = Finding{Level: Info, Text: fmt.Sprintf(`A shutdown has interrupted a manual run of the job "%s", and nothing repeats it.`, job.Name)}
		advice = "If you still need it, start it again with raftlock job run. This note ends with the next run."
	default:
		return f, false
	}
	f.Job, f.Advice = job.Name, []string{advice}
	return f, true
}

// hasFailedByHand reports whether the last attempt that has ended is a manual run that has failed. Nothing retries that.
func hasFailedByHand(job jobrecord.Status) bool {
	for _, a := range job.WithHistory().History {
		if a.Result != jobrecord.ResultRunning && !a.WasStopped() {
			return a.Request != "" && a.Result != jobrecord.ResultSucceeded
		}
	}
	return false
}

// endsWithStoppedManualRun reports whether the last attempt is a manual run that a planned end has interrupted.
func endsWithStoppedManualRun(job jobrecord.Status) bool {
	a := job.LastManual()
	return a.WasStopped() && job.WithHistory().History[0] == a
}

// lastError is a sentence with a leading space, or "" if the job has succeeded since.
func lastError(job jobrecord.Status) string {
	if job.LastError == "" || job.LastSuccess.After(job.LastFailure) {
		return ""
	}
	return fmt.Sprint(" Its last error: ", job.LastError)
}
