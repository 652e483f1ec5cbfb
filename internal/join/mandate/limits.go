package mandate

import (
	"encoding/json"
	"time"

	"github.com/raftlock/raftlock/internal/join/workcopy"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// Limits are the length of a mandate, and the longest TTLs that it allows.
type Limits struct {
	Grace time.Duration
	TTL   fsm.Leases
}

func (l Limits) covering(o Limits) Limits {
	return Limits{max(l.Grace, o.Grace), l.TTL.Covering(o.TTL)}
}

// Closed is set when the only voter has stopped (rule 5). It has that voter's raft id, and for how long
// its leases and its recovery pause could still run.
type Closed struct {
	Node  uint64
	Pause fsm.Leases
	// Grants, unless it is nil, has those leases themselves. Pause is then for a reader that cannot restore them.
	Grants *workcopy.Grants
	// Stop lets the next start count the time in between.
	Stop Stop
}

// DropLockNames leaves only the longest wait of each bound, which then applies to all locks.
func (r *Record) DropLockNames() {
	for _, l := range []*fsm.Leases{&r.Current.TTL, &r.Longest.TTL, &r.Closed.Pause} {
		*l = fsm.Leases{Others: l.Longest()}
	}
}

// In the record, leases are stored twice. One key has the longest of all, which is all that builds without
// names read and keep. The optional key by_name refines that. So where such a build has written the
// record, and has got a mandate for any name, the one bound applies to all locks again.

type namedLeases struct {
	Version int                      `json:"version"`
	Others  time.Duration            `json:"others_ns"`
	Locks   map[string]time.Duration `json:"locks_ns"`
}

const namedLeasesVersion = 1

func namesOf(l fsm.Leases) *namedLeases {
	if len(l.ByName) == 0 {
		return nil
	}
	return &namedLeases{namedLeasesVersion, l.Others, l.ByName}
}

func leasesOf(longest time.Duration, named *namedLeases) fsm.Leases {
	if named == nil || named.Version != namedLeasesVersion {
		return fsm.Leases{Others: longest}
	}
	return fsm.Leases{Others: named.Others, ByName: named.Locks}
}

type storedLimits struct {
	Grace  time.Duration `json:"grace_ns"`
	TTL    time.Duration `json:"ttl_ns"`
	ByName *namedLeases  `json:"by_name,omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (l Limits) MarshalJSON() ([]byte, error) {
	return json.Marshal(storedLimits{l.Grace, l.TTL.Longest(), namesOf(l.TTL)})
}

// UnmarshalJSON implements json.Unmarshaler.
func (l *Limits) UnmarshalJSON(text []byte) error {
	var s storedLimits
	err := json.Unmarshal(text, &s)
	*l = Limits{s.Grace, leasesOf(s.TTL, s.ByName)}
	return err
}

type storedClosed struct {
	Node   uint64           `json:"node,string"`
	Pause  time.Duration    `json:"pause_ns"`
	ByName *namedLeases     `json:"by_name,omitempty"`
	Grants *workcopy.Grants `json:"grants,omitempty"`
	Stop   Stop             `json:"stop,omitzero"`
}

// MarshalJSON implements json.Marshaler.
func (c Closed) MarshalJSON() ([]byte, error) {
	return json.Marshal(storedClosed{c.Node, c.Pause.Longest(), namesOf(c.Pause), c.Grants, c.Stop})
}

// UnmarshalJSON implements json.Unmarshaler.
func (c *Closed) UnmarshalJSON(text []byte) error {
	var s storedClosed
	err := json.Unmarshal(text, &s)
	*c = Closed{s.Node, leasesOf(s.Pause, s.ByName), s.Grants, s.Stop}
	return err
}
