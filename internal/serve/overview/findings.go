package overview

import (
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/call/diagnostics"
)

// Level says how bad a finding is.
type Level string

// The levels. Down means that the member that was asked cannot serve locks, or that there are two clusters.
const (
	OK      Level = "ok"
	Warning Level = "warning"
	Down    Level = "down"
)

// Finding is something that an operator should look at.
type Finding struct {
	Level Level  `json:"level"`
	Text  string `json:"text"`
}

const (
	farBehind = 1000 // log entries
	longWait  = 30   // seconds
	longQueue = 20   // waiters
	lateJob   = 300  // seconds
	// maxLockFindings keeps the findings about members in sight.
	maxLockFindings = 3
)

// judge makes a view, and says what is wrong in it.
func judge(c Cluster, t Table, h History) View {
	v := View{State: OK, Summary: "Locks work", Findings: []Finding{}, Cluster: c, Table: t, History: h}
	v.nameClients()
	v.Held = max(0, c.Held-t.records)
	if c.StatusError != "" {
		level := Down
		if c.RateLimited() {
			level = Warning
		}
		v.find(level, "The status cannot be read: %s", c.StatusError)
		v.Summary = "The state of the cluster is unknown"
		return v
	}
	v.judgeMembers()
	for _, d := range h.Deadlocks {
		v.find(Warning, "%s", d.Text)
	}
	v.judgeLocks()
	v.judgeJobs()
	switch {
	case c.verdict.TwoClusters:
		v.Summary = "Two clusters may grant the same locks"
	case v.State == Warning:
		v.Summary = "Locks work, but something needs attention"
	case v.State == Down:
		v.Summary = fmt.Sprintf("Locks do not work at %s", c.Member)
	}
	return v
}

func (v *View) find(level Level, format string, args ...any) {
	v.Findings = append(v.Findings, Finding{level, fmt.Sprintf(format, args...)})
	if v.State != Down {
		v.State = level
	}
}

// judgeMembers shows the verdict. What the viewer may not see is no finding.
func (v *View) judgeMembers() {
	for _, p := range v.verdict.Problems {
		level, text := Warning, p.Text
		if p.Grave {
			level = Down
		}
		if p.Detail != "" {
			text += ": " + p.Detail
		}
		v.find(level, "%s", text)
	}
	for _, m := range v.Members {
		if m.Answers && m.Problem == "" && m.Lag != nil && *m.Lag >= farBehind {
			v.find(Warning, "%s is %d log entries behind the leader.", m.Name, *m.Lag)
		}
	}
	for _, warning := range v.verdict.Warnings {
		v.find(Warning, "%s", warning)
	}
}

func (v *View) judgeLocks() {
	if v.LocksError != "" && v.State != Down {
		v.find(Warning, "The locks cannot be listed: %s", v.LocksError)
	}
	if v.Unread > 0 {
		v.find(Warning, "The listing is full and leaves out %s, perhaps the longest. Search for a part of the names.", count(v.Unread, "queue"))
	}
	if v.Expired > 0 {
		v.find(Warning, "%s expired in the last minute without a release. The recent events name the holders.", count(v.Expired, "lock"))
	}
	room := maxLockFindings
	for _, l := range v.Locks {
		switch {
		case room == 0:
			return
		case l.Lead, len(v.History.DeadlocksOf(l.Name)) > 0:
			continue
		case l.LongestWait >= longWait && l.HeldFor >= longWait:
			v.find(Warning, "%s has held %q for %s, and blocks %s. Does it hang?", diagnostics.ShortName(l.Holder), l.Name, Span(l.HeldFor), count(l.Waiters, "waiter"))
		case l.LongestWait >= longWait || l.Waiters >= longQueue:
			v.find(Warning, "The queue of %q has %s. The oldest has waited for %s.", l.Name, count(l.Waiters, "waiter"), Span(l.LongestWait))
		default:
			continue
		}
		room--
	}
}

func (v *View) judgeJobs() {
	for _, job := range v.Jobs[:min(len(v.Jobs), maxLockFindings)] {
		switch {
		case job.Ahead > 0:
			v.find(Warning, "The record of the job %q is %s in the future, so the job does not run. Correct the clocks, and run raftlock job delete.", job.Name, Span(job.Ahead))
		case !job.GaveUp.IsZero():
			v.find(Warning, "The job %q has given up its run of %s.", job.Name, job.GaveUp.Format(time.RFC3339))
		case job.Overdue > lateJob:
			v.find(Warning, "The job %q is overdue by %s.", job.Name, Span(job.Overdue))
		case job.OtherSchedule != "":
			v.find(Warning, "Two jobs seem to share the name %q: its expressions %q and %q keep alternating.", job.Name, job.Schedule, job.OtherSchedule)
		case job.Doubled:
			v.find(Warning, "Two jobs seem to share the name %q: one client runs it twice.", job.Name)
		}
	}
}

func count(n int32, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Span shows seconds to a person, such as "4m12s".
func Span(seconds float64) string {
	return time.Duration(seconds * float64(time.Second)).Truncate(time.Second).String()
}
