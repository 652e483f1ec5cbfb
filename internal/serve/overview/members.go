package overview

import (
	"fmt"
	"slices"
	"strings"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/statustext"
	"github.com/raftlock/raftlock/internal/serve/verdict"
)

const farBehind = 1000 // log entries

// problemAdvice says what to do about a problem, and when its finding ends.
var problemAdvice = map[verdict.Kind]string{
	verdict.SecondCluster: "Stop all instances of the cluster whose tokens are lower. This ends when only one cluster is left.",
	verdict.NoLeader:      "An election takes a few seconds. If this lasts, start the missing voters or repair the network. It ends when a leader answers.",
	verdict.Silent:        "Check its process, its log and the network, and restart it if it has died. This ends when it answers again, or is removed. Unless the members are fixed, a free instance replaces it, but only while the cluster has a quorum.",
	verdict.CannotServe:   "Its log and its readiness probe say more. This ends when it serves again.",
	verdict.CatchingUp:    "Stop no voter until it has its vote. If that takes long, check its disk and network.",
	verdict.Changing:      "Stop no voter now, and check the instance that it names. This ends when the change is complete.",
}

// noteRules say how bad a member's warning is, by its kind.
var noteRules = map[verdict.Kind]struct {
	level  Level
	advice string
}{
	verdict.Changing:   {Warning, problemAdvice[verdict.Changing]},
	verdict.LastChange: {Warning, "Find out from that instance's log why it has failed. This warning ends a minute after the change."},
	verdict.FewVoters:  {Info, "To survive a failure, run two instances with an arbiter, or three without one."},
	verdict.Takeover: {Info, "The cluster has recovered by itself, and no lock got a second holder. Work that ran then may have been cancelled, so check that it was repeated. " +
		"This note ends an hour after the takeover."},
	verdict.LongTTLs: {Info, "Nothing is broken. To shorten that pause, give fewer locks a TTL above DefaultTTL. This note ends a few minutes after they are released."},
	verdict.Other:    {Warning, "That member's log says more. This warning ends with its cause."},
}

// judgeMembers shows the verdict. What the viewer may not see is no finding.
func (v *View) judgeMembers(outage *arbiterOutage) {
	outageLevel, isPlanned := Warning, false
	for _, p := range v.verdict.Problems {
		switch {
		case p.Planned:
			isPlanned = true
		case outage.explains(p):
			if p.Grave {
				outageLevel = Down
			}
		case !v.verdict.RepeatsOutage(p):
			v.add(v.findingOf(p))
		}
	}
	if outage != nil {
		v.add(outage.finding(outageLevel))
	}
	for _, m := range v.Members {
		isSettled := m.Answers && m.Problem == "" && m.Transition == ""
		isFarBehind := m.Lag != nil && *m.Lag >= farBehind
		if isSettled && isFarBehind {
			v.add(warning("%s is %d log entries behind the leader.", m.Name, *m.Lag).advise("Check its disk and network. This warning ends when it has caught up."))
		}
	}
	if isPlanned = v.judgeNotes() || isPlanned; isPlanned {
		v.add(v.plannedChange())
	}
}

// judgeNotes reports whether it has left out one that belongs to a planned change.
func (v *View) judgeNotes() (isPlanned bool) {
	skipsFewVoters := v.isPairWithArbiter()
	for _, note := range v.verdict.Notes {
		switch rule := noteRules[note.Kind]; {
		case note.Planned:
			isPlanned = true
		case v.verdict.IsDownEverywhere(): // then each member repeats why
		case note.Kind == verdict.FewVoters && skipsFewVoters:
		default:
			skipsFewVoters = skipsFewVoters || note.Kind == verdict.FewVoters // each voter tells of it
			v.add(Finding{Level: rule.level, Text: note.Member + ": " + note.Text}.advise(rule.advice))
		}
	}
	return isPlanned
}

// isPairWithArbiter includes the moments before the arbiter's record has the pair. What delays that has its own finding.
func (v *View) isPairWithArbiter() bool {
	hasMandate := func(m *client.MemberStatus) bool { return m.Conditions != nil && m.Conditions.MandateLeft > 0 }
	return v.verdict.Voters >= 2 && slices.ContainsFunc(v.verdict.Members, hasMandate)
}

func (v *View) findingOf(p verdict.Problem) Finding {
	f := Finding{Level: Warning, Text: p.Text}.advise(problemAdvice[p.Kind])
	if p.Grave {
		f.Level = Down
	}
	hasCountdown := v.verdict.TakeoverIn > 0 && v.verdict.IsDownEverywhere() // in the headline; the member's row keeps its own
	if p.Kind == verdict.CannotServe && v.verdict.IsDownEverywhere() {
		f.Text, f.Advice = "No instance can serve", []string{"Trying another instance does not help. This ends when the cluster has a leader again."}
		if hasCountdown {
			f.Advice = []string{"Restart the instances that have died, with their data directories: locks return as soon as most voters run. " +
				"Otherwise they return by themselves after the takeover. Leave the running instances alone."}
		}
		for _, note := range v.verdict.Notes {
			if note.Member == p.Member && note.Text != p.Detail && !(hasCountdown && note.CountsDown) {
				f.Advice = append(f.Advice, note.Member+": "+note.Text)
			}
		}
	}
	if p.Detail != "" && !(hasCountdown && p.CountsDown) {
		f.Text += ": " + p.Detail
	}
	return f
}

// plannedChange replaces all that the members say about it.
func (v *View) plannedChange() Finding {
	var parts []string
	for _, m := range v.Members {
		if m.Transition != "" {
			parts = append(parts, m.Name+" is "+m.Transition)
		}
	}
	f := Finding{Level: Info, Text: "A planned change is under way."}
	if parts != nil {
		f.Text = "A planned change is under way: " + strings.Join(parts, ", ") + "."
	}
	return f.advise(fmt.Sprintf("No action is needed. It becomes a warning if it takes more than %v.", statustext.PlannedFor))
}
