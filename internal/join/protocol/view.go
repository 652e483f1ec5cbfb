package protocol

import (
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/join/autopilot"
	"github.com/raftlock/raftlock/internal/join/census"
	"github.com/raftlock/raftlock/internal/join/mandate"
)

// View is the cluster as a leader has seen it, after a majority has confirmed that leader.
type View struct {
	Index         uint64           `json:"index,string"` // of the roster
	Term          uint64           `json:"term"`
	Leader        string           `json:"leader"` // its address
	LeaderName    string           `json:"leader_name"`
	LeaderClients string           `json:"leader_clients,omitempty"`
	Seats         []autopilot.Seat `json:"seats"`
	Instances     []census.Report  `json:"instances,omitempty"` // only members get them
	Next          autopilot.Step   `json:"next"`
	Last          autopilot.Step   `json:"-"` // the leader's last change after a failure, if that is recent
	LeaderCloses  bool             `json:"-"` // from the report that has come with the view
	Pause         time.Duration    `json:"pause_ns,omitempty"`
	Missing       []string         `json:"missing,omitempty"`  // the voters that do not answer
	Conflict      string           `json:"conflict,omitempty"` // the text of census.TwoClusters

	// Allowance is what the leader adds to its timeouts, because it or its quorum is busy.
	Allowance time.Duration `json:"allowance_ns,omitempty"`
	// Arbiter is zero if the leader has none.
	Arbiter Arbiter `json:"arbiter,omitzero"`

	// These are about the instance that gets the view: the voters have dialled it, or the named one keeps failing to.
	// Both are zero until the leader knows.
	Dialled      bool   `json:"dialled,omitempty"`
	UndialableBy string `json:"undialable_by,omitempty"`
	// Blocked repeats that instance's last report: the leader would give a free seat to another.
	Blocked bool `json:"blocked,omitempty"`
}

// Arbiter is a summary of a mandate.Record.
type Arbiter struct {
	Generation int64         `json:"generation,string"`
	TTL        time.Duration `json:"ttl_ns"`
	// Names changes with the locks that may have a longer TTL than the others.
	Names   uint64           `json:"names,string,omitempty"`
	Paired  bool             `json:"paired,omitempty"`
	Off     bool             `json:"off,omitempty"`
	LeftOut int              `json:"left_out,omitempty"`
	Began   mandate.Takeover `json:"began,omitzero"`
}

// Seat finds the seat of that name.
func (v *View) Seat(name string) (autopilot.Seat, bool) {
	if i := slices.IndexFunc(v.Seats, func(s autopilot.Seat) bool { return s.Name == name }); i >= 0 {
		return v.Seats[i], true
	}
	return autopilot.Seat{}, false
}

// Voters counts the seats that vote.
func (v *View) Voters() (n int) {
	for _, s := range v.Seats {
		if s.Voter {
			n++
		}
	}
	return n
}
