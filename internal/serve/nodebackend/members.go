package nodebackend

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/buildinfo"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/statustext"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// How GetStatus learns about all members: it asks each one for a report, over the peer port.

const (
	// reportLimit is how long a member may take for its report.
	reportLimit = time.Second
	// SurveyLife is how long the reports are used again. Each costs a handshake, so
	// callers must not decide how often members are asked.
	SurveyLife = 400 * time.Millisecond
)

// report is what a member says about itself. Members exchange its JSON.
type report struct {
	Role     string   `json:"role"`
	Term     uint64   `json:"term"`
	Problem  string   `json:"problem,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Kinds has the kind of each of Warnings that has one.
	Kinds   map[string]string `json:"warning_kinds,omitempty"`
	Disk    time.Duration     `json:"disk_ns"`
	Version string            `json:"version"`
	// Lags has all members, by name. Only a leader fills it.
	Lags map[string]uint64 `json:"lags,omitempty"`
	// Conditions is nil from a fixed member.
	Conditions *conditions `json:"conditions,omitempty"`

	answered bool
}

// conditions is client.Conditions with the keys of its JSON.
type conditions struct {
	TwoClusters    string        `json:"two_clusters,omitempty"`
	PendingChange  string        `json:"pending_change,omitempty"`
	ArbiterFailure string        `json:"arbiter_failure,omitempty"`
	MandateLeft    time.Duration `json:"mandate_left_ns,omitempty"`
	Paired         bool          `json:"paired,omitempty"`
	Transition     string        `json:"transition,omitempty"`
	PlannedChange  string        `json:"planned_change,omitempty"`
	TakeoverIn     time.Duration `json:"takeover_in_ns,omitempty"`
	ProblemKind    string        `json:"problem_kind,omitempty"`
}

// survey is one round of reports.
type survey struct {
	begun   time.Time
	done    chan struct{} // closed when reports is filled
	members []membership.Member
	reports []report // of members
}

// Report returns this member's report for a peer.
func (m *Member) Report() ([]byte, error) { return json.Marshal(m.report()) }

func (m *Member) report() report {
	if why := m.loop.WhyNotRunning(); why != "" {
		return report{Problem: why, Version: buildinfo.Version()}
	}
	ctx, cancel := m.life.Clock.WithTimeout(m.life.Ctx, reportLimit)
	defer cancel()
	own, err := m.loop.Look(ctx, m.raftReport)
	if err != nil {
		own.Problem = "the member is stuck, or is closing"
	}
	disk, slow := m.cfg.Recorder.Disk()
	if slow {
		own.Warnings = append(own.Warnings, fmt.Sprintf("the disk is slow: a write takes %v", disk.Round(time.Millisecond)))
	}
	if m.cfg.Standing != nil {
		found, notes := m.cfg.Standing()
		own.Conditions, own.Warnings, own.Kinds = new(conditions(found)), append(own.Warnings, statustext.Texts(notes)...), kindsOf(notes)
	}
	if m.cfg.Warnings != nil {
		own.Warnings = append(own.Warnings, m.cfg.Warnings()...)
	}
	own.Warnings = append(own.Warnings, m.suspects()...)
	own.Disk, own.Version = disk, buildinfo.Version()
	return own
}

func kindsOf(notes []statustext.Note) map[string]string {
	kinds := map[string]string{}
	for _, note := range notes {
		if note.Kind != "" {
			kinds[note.Text] = note.Kind
		}
	}
	return kinds
}

func (m *Member) raftReport(r *replica.Replica) report {
	st := r.Status()
	own := report{Role: roleName(st.Role), Term: st.Term, Problem: m.notServing(&st), Warnings: pauseNote(r)}
	// Each member says this itself. One that asks may be behind, and not know who votes.
	if self := st.Roster.Find(m.cfg.Name); self == nil || !self.Voter {
		own.Role = "Learner"
	}
	if st.Leads() {
		own.Lags = map[string]uint64{m.cfg.Name: 0}
		for _, p := range r.Progress() {
			own.Lags[st.Roster.NameOf(p.Node)] = p.Lag
		}
	}
	return own
}

// members describes all members. It returns nil if ctx ends first.
func (m *Member) members(ctx context.Context, roster *membership.Roster) []*client.MemberStatus {
	if s := m.currentSurvey(roster); m.awaitSurvey(ctx, s) {
		return s.statuses()
	}
	return nil
}

// awaitSurvey reports false if ctx or the member ends first.
func (m *Member) awaitSurvey(ctx context.Context, s *survey) bool {
	select {
	case <-s.done:
		return true
	case <-ctx.Done():
	case <-m.life.Ctx.Done():
	}
	return false
}

// currentSurvey returns the survey that is under way or recent, or begins one.
func (m *Member) currentSurvey(roster *membership.Roster) *survey {
	now := m.life.Clock.Now()
	m.surveying.Lock()
	defer m.surveying.Unlock()
	if s := m.survey; s != nil && (!chans.IsClosed(s.done) || now.Sub(s.begun) < SurveyLife) {
		return s
	}
	s := &survey{begun: now, done: make(chan struct{}), members: roster.Members, reports: make([]report, len(roster.Members))}
	m.survey = s
	var asking sync.WaitGroup
	for i, member := range s.members {
		asking.Add(1)
		if !m.life.Go("ask a member", func() { defer asking.Done(); s.reports[i] = m.ask(member) }) {
			return s // the member has ended, and nobody waits
		}
	}
	m.life.Go("ask the members", func() { asking.Wait(); close(s.done) })
	return s
}

func (m *Member) ask(member membership.Member) (theirs report) {
	switch {
	case member.Name == m.cfg.Name:
		theirs = m.report()
	case member.Node == 0:
		return report{Problem: "it was added or replaced, and has not joined yet: start it, or check its log and peer address"}
	default:
		ctx, cancel := m.life.Clock.WithTimeout(m.life.Ctx, reportLimit)
		defer cancel()
		text, err := m.cfg.AskPeer(ctx, member.Name)
		switch {
		case err != nil && ctx.Err() != nil:
			return report{Problem: m.describeSilence()}
		case err != nil:
			return report{Problem: err.Error()}
		case json.Unmarshal(text, &theirs) != nil:
			theirs = report{Warnings: []string{"its report is unreadable"}}
		}
	}
	theirs.answered = true
	return theirs
}

// statuses returns new values, which belong to the caller.
func (s *survey) statuses() (list []*client.MemberStatus) {
	var leader report
	for _, r := range s.reports {
		if r.Lags != nil && r.Term >= leader.Term { // an old leader may not know yet that it is replaced
			leader = r
		}
	}
	for i, member := range s.members {
		r := s.reports[i]
		status := &client.MemberStatus{
			Name: member.Name, Role: r.Role, Answers: r.answered, Problem: r.Problem, Warnings: slices.Clone(r.Warnings),
			DiskLatency: r.Disk, Version: r.Version, WarningKinds: maps.Clone(r.Kinds),
		}
		if r.Conditions != nil {
			status.Conditions = new(client.Conditions(*r.Conditions))
		}
		status.Lag, status.LagKnown = leader.Lags[member.Name]
		list = append(list, status)
	}
	slices.SortFunc(list, func(a, b *client.MemberStatus) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// describeSilence is for a member whose report is late. A status must come quickly, so it gets no allowance.
func (m *Member) describeSilence() string {
	text := fmt.Sprintf("it is silent for more than %v", reportLimit)
	if m.loop.Allowance() > 0 {
		text += ", but hosts are busy, so it may only be slow"
	}
	return text
}
