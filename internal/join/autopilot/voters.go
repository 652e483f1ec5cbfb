package autopilot

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/join/census"
)

// MinVoters is the fewest voters that survive a failure.
const MinVoters = 3

// catchUpLimit is how long a learner that answers may take to become a voter. Its disk may hang.
const catchUpLimit = 10 * time.Minute

// State is what a leader observes.
type State struct {
	Want          int           // voters
	Grace         time.Duration // a voter that is silent for so long is dead
	ReportTimeout time.Duration // an instance that runs is heard within this time
	Leader        string
	// MayPair is true while an arbiter would let either of two voters go on alone.
	MayPair bool
	Seats   []Seat
	// Instances have reported lately. Of equal candidates, the first one is chosen.
	Instances []census.Report
}

// Seat is a place in the roster.
type Seat struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Node    uint64 `json:"node,string"` // 0 while it is vacant
	Voter   bool   `json:"voter"`
	// ClientAddress is "" if it serves no clients, or has not told where.
	ClientAddress string `json:"client_address,omitempty"`

	Live   bool          `json:"-"` // raft hears it
	Silent time.Duration `json:"-"` // since it was last live, or first seen by this leader
	Age    time.Duration `json:"-"` // since it was first seen in this role
}

// Action is a kind of step. The values are those of a metric's label.
type Action string

// The actions.
const (
	None     Action = ""
	Wait     Action = "wait"
	Add      Action = "add"
	Remove   Action = "remove"
	Replace  Action = "replace"
	Transfer Action = "transfer"
)

// Reason says why a step is taken, or has to wait. The values are those of a metric's label.
type Reason string

// The reasons.
const (
	TooFew      Reason = "too_few_voters"
	TooMany     Reason = "too_many_voters"
	Closing     Reason = "closing"
	Resigned    Reason = "resigned"
	Ephemeral   Reason = "ephemeral"
	Dead        Reason = "dead"
	DiskLost    Reason = "disk_lost"
	Zones       Reason = "zones"
	Stalled     Reason = "stalled"
	Silent      Reason = "silent"
	CatchingUp  Reason = "catching_up"
	NoReport    Reason = "no_report"
	NoSuccessor Reason = "no_successor"
)

// Step is the next change. Name is the member that it changes, and About the one that causes it.
type Step struct {
	Action  Action `json:"action,omitempty"`
	Name    string `json:"name,omitempty"`
	Address string `json:"address,omitempty"` // for Add
	Reason  Reason `json:"reason,omitempty"`
	About   string `json:"about,omitempty"`
}

// IsUnderWay reports whether the voters are changing, and wait for no outside event.
func (s Step) IsUnderWay() bool {
	return s.Action != None && (s.Action != Wait || s.Reason == CatchingUp)
}

// Why is the reason in words.
func (s Step) Why() string {
	return strings.TrimSpace(s.About + " " + map[Reason]string{
		TooFew: "the cluster has too few voters", TooMany: "is one voter too many", Closing: "is closing", Dead: "is dead",
		DiskLost: "has lost its data", Zones: "shares its zone with another voter", Stalled: "has not caught up in time",
		Silent: "is silent", CatchingUp: "is catching up", NoReport: "has not reported: it may run without Join",
		Resigned: "is closing, and its disk goes with it", Ephemeral: "has no lasting disk",
		NoSuccessor: "no instance is free to become a voter: start one",
	}[s.Reason])
}

// Next returns the leader's next step. It adds before it removes, and removes silent voters
// before live ones, so a live majority stays. It goes below MinVoters in only three cases. A voter
// has resigned, so its vote is about to be lost for good. A silent voter's name is back with an
// empty disk: it loses its vote until it has caught up. Or one of three is dead, and the other two
// would survive a failure as a pair. A voter that may stay is removed only
// while one that answers stays, too.
func Next(s *State) Step {
	newcomer := s.newcomerStep()
	if newcomer.Action == Remove {
		return newcomer
	}
	voters := s.votersWorstFirst()
	spared := mustSpareWorst(voters)
	if !spared && (len(voters) > s.Want || s.mustShrink(voters)) {
		return s.remove(voters)
	}
	if newcomer.Action == Wait {
		return newcomer
	}
	need := Step{Reason: TooFew}
	if i := slices.IndexFunc(voters, voter.mustGo); i >= 0 {
		need = Step{Reason: voters[i].fault, About: voters[i].Name}
	} else if len(voters) == s.Want {
		return s.balance(voters)
	}
	switch next, _ := s.candidate(voters); {
	case next != nil:
		need.Action, need.Name, need.Address = Add, next.Name, next.Address
		return need
	case spared:
		return Step{Action: Wait, Name: voters[0].Name, Reason: Silent, About: voters[0].Name}
	case need.Reason != TooFew && len(voters) > MinVoters:
		return s.remove(voters)
	case need.Reason == Dead && len(voters) == MinVoters && s.MayPair:
		return s.remove(voters)
	case need.Reason == DiskLost:
		return voters[0].step(Replace)
	}
	return Step{Action: Wait, Reason: NoSuccessor}
}

// mustSpareWorst reports whether the worst voter may stay, while all that answer are closing. It may
// only have lost its link to the leader, and would then have the last log.
func mustSpareWorst(voters []voter) bool {
	return len(voters) > 0 && !voters[0].leaves && !slices.ContainsFunc(voters, func(v voter) bool { return v.Live && !v.leaves })
}

// mustShrink reports whether a voter has to go without a successor.
func (s *State) mustShrink(voters []voter) bool {
	has := func(fault Reason) bool {
		return slices.ContainsFunc(voters, func(v voter) bool { return v.fault == fault })
	}
	return len(voters) > 1 && has(Resigned) && !has(NoReport)
}

// Holder returns the instance that has a seat, or may take a vacant one; nil if none has reported.
func (s *State) Holder(seat Seat) *census.Report {
	return s.find(func(r census.Report) bool { return r.Name == seat.Name && (r.Node == seat.Node || seat.Node == 0) })
}

func (s *State) find(fits func(census.Report) bool) *census.Report {
	if i := slices.IndexFunc(s.Instances, fits); i >= 0 {
		return &s.Instances[i]
	}
	return nil
}

// newcomerStep looks at the seats without a vote. The replica promotes them by itself.
func (s *State) newcomerStep() (step Step) {
	for _, seat := range s.Seats {
		switch holder := s.Holder(seat); {
		case seat.Voter:
		case holder != nil && holder.Closing:
			return Step{Action: Remove, Name: seat.Name, Reason: Closing, About: seat.Name}
		case holder == nil && seat.Silent > s.ReportTimeout, seat.Silent > 4*s.ReportTimeout, seat.Age > catchUpLimit:
			return Step{Action: Remove, Name: seat.Name, Reason: Stalled, About: seat.Name}
		default:
			step = Step{Action: Wait, Reason: CatchingUp, About: seat.Name}
		}
	}
	return step
}

type voter struct {
	Seat
	zone      string
	ephemeral bool
	leaves    bool   // it closes, or another instance has its name or its address
	fault     Reason // "" if it has none
}

func (v voter) mustGo() bool {
	return slices.Contains([]Reason{DiskLost, Dead, Resigned, Closing}, v.fault)
}

func (v voter) step(action Action) Step {
	return Step{Action: action, Name: v.Name, Reason: cmp.Or(v.fault, TooMany), About: v.Name}
}

func (s *State) judge(seat Seat) voter {
	v, holder := voter{Seat: seat}, s.Holder(seat)
	if holder != nil {
		v.zone, v.ephemeral, v.leaves = holder.Zone, holder.Ephemeral, holder.Closing
	}
	gone := holder == nil && seat.Silent >= s.ReportTimeout
	switch {
	case gone && s.find(func(r census.Report) bool { return r.Name == seat.Name && !r.Closing }) != nil:
		v.fault, v.leaves = DiskLost, true
	case gone && s.find(func(r census.Report) bool { return r.Address == seat.Address }) != nil:
		v.fault, v.leaves = Dead, true
	case seat.Silent >= s.Grace:
		v.fault = Dead
	case !seat.Live:
		v.fault = Silent
	case holder == nil:
		v.fault = NoReport
	case holder.Resigns:
		v.fault = Resigned
	case holder.Closing:
		v.fault = Closing
	}
	return v
}

// votersWorstFirst returns the voters in the order in which they should go.
func (s *State) votersWorstFirst() (voters []voter) {
	for _, seat := range s.Seats {
		if seat.Voter {
			voters = append(voters, s.judge(seat))
		}
	}
	faults, inZone := []Reason{DiskLost, Dead, Silent, Resigned, Closing, NoReport, ""}, countZones(voters)
	slices.SortStableFunc(voters, func(a, b voter) int {
		return cmp.Or(slices.Index(faults, a.fault)-slices.Index(faults, b.fault), rank(b.ephemeral)-rank(a.ephemeral),
			inZone[b.zone]-inZone[a.zone], rank(a.Name == s.Leader)-rank(b.Name == s.Leader))
	})
	return voters
}

// rank sorts false before true.
func rank(b bool) int {
	if b {
		return 1
	}
	return 0
}

func countZones(voters []voter) map[string]int {
	inZone := map[string]int{}
	for _, v := range voters {
		if !v.mustGo() {
			inZone[v.zone]++
		}
	}
	return inZone
}

// remove takes the worst voter out. A new leader first waits to hear from it.
func (s *State) remove(voters []voter) Step {
	worst := voters[0]
	step := worst.step(Remove)
	switch {
	case worst.fault == NoReport, worst.fault == Silent && worst.Silent < s.ReportTimeout:
		step.Action = Wait
	case worst.Name == s.Leader:
		step.Action, step.Name = Transfer, voters[len(voters)-1].Name
	}
	return step
}

// balance adds a voter if that brings a lasting disk, or else spreads the voters over more zones.
// A later step removes another.
func (s *State) balance(voters []voter) Step {
	worst := voters[0]
	if worst.fault != "" {
		return worst.step(Wait)
	}
	switch next, inZone := s.candidate(voters); {
	case next == nil:
	case worst.ephemeral && !next.Ephemeral:
		return Step{Action: Add, Name: next.Name, Address: next.Address, Reason: Ephemeral, About: worst.Name}
	case worst.ephemeral == next.Ephemeral && inZone[next.Zone]+1 < inZone[worst.zone]:
		return Step{Action: Add, Name: next.Name, Address: next.Address, Reason: Zones, About: worst.Name}
	}
	return Step{}
}

// candidate returns a free instance, or nil. It prefers a lasting disk, and then the zone with the fewest voters.
func (s *State) candidate(voters []voter) (best *census.Report, inZone map[string]int) {
	inZone = countZones(voters)
	for i, r := range s.Instances {
		seated := slices.ContainsFunc(s.Seats, func(seat Seat) bool { return seat.Name == r.Name })
		if seated || r.Closing || r.Blocked {
			continue
		}
		if best == nil || cmp.Or(rank(r.Ephemeral)-rank(best.Ephemeral), inZone[r.Zone]-inZone[best.Zone]) < 0 {
			best = &s.Instances[i]
		}
	}
	return best, inZone
}

// HasSuccessor reports whether a voter that closes has a reason to wait for its removal.
func HasSuccessor(voters int, others []census.Report) bool {
	staying := slices.DeleteFunc(slices.Clone(others), func(r census.Report) bool { return r.Closing })
	return voters > MinVoters || len(staying) >= MinVoters || slices.ContainsFunc(staying, func(r census.Report) bool { return !r.Voter })
}
