package mandate

import (
	"cmp"
	"time"

	"github.com/raftlock/raftlock/internal/cluster/workcopy"
)

// RecordFormat is the version of the arbiter's record. A writer drops the keys that it does not
// know, so a key that must stay needs a new version.
const RecordFormat = 1

// Record is what the arbiter stores. Its JSON is a stored format: see docs/internals/formats.md.
type Record struct {
	// ID is random. Instances that report the same one use the same arbiter.
	ID          uint64 `json:"id,string"`
	Cluster     uint64 `json:"cluster,string"`
	ClusterName string `json:"cluster_name"`
	// Generation begins with each bootstrap or recovery. It is the floor of its tokens and roster
	// indexes, so a later one is greater.
	Generation int64 `json:"generation,string"`
	// Sequence counts the writes, and shows a rollback. Writer is the address of the last one.
	Sequence uint64 `json:"sequence"`
	Writer   string `json:"writer"`
	// Nonce makes each write differ from all others, also after a rollback.
	Nonce uint64 `json:"nonce,string"`
	// Tokens is the highest token, index or leader's clock that a writer has seen.
	Tokens int64 `json:"tokens,string"`

	// Current is for the mandates that begin now. Longest covers all mandates and leases that may still run.
	Current Terms `json:"current"`
	Longest Terms `json:"longest"`

	// Pair has the raft ids of the only two voters. Either may go on alone.
	Pair Pair `json:"pair,omitzero"`
	// Closed is set when the only voter has stopped.
	Closed Closed `json:"closed,omitzero"`
	// Off: a member does not use this record, and may lead without a mandate.
	Off bool `json:"off,omitempty"`

	Began Takeover      `json:"began,omitzero"`
	Work  workcopy.Copy `json:"work,omitzero"`
}

// Terms are the length of a mandate, and the longest TTL that it allows.
type Terms struct {
	Grace time.Duration `json:"grace_ns"`
	TTL   time.Duration `json:"ttl_ns"`
}

func (t Terms) covering(o Terms) Terms { return Terms{max(t.Grace, o.Grace), max(t.TTL, o.TTL)} }

// Pair is two raft ids, or zero.
type Pair struct {
	A uint64 `json:"a,string"`
	B uint64 `json:"b,string"`
}

// Has reports whether a node is one of the two.
func (p Pair) Has(node uint64) bool { return node != 0 && (node == p.A || node == p.B) }

// Closed has the raft id of the last voter, and for how long its leases and its pause could still run.
type Closed struct {
	Node  uint64        `json:"node,string"`
	Pause time.Duration `json:"pause_ns"`
}

// Takeover tells operators how a generation began.
type Takeover struct {
	Reason   TakeoverReason `json:"reason"`
	Instance string         `json:"instance"`
	At       time.Time      `json:"at"`
	Pause    time.Duration  `json:"pause_ns,omitempty"`
	// FromLog: the generation began with a member's log, and not only with the record's copy.
	FromLog bool `json:"from_log,omitempty"`
}

// Lost says what the takeover may have lost, or is "".
func (t Takeover) Lost() string {
	switch {
	case (t.Reason == Abandoned || t.Reason == Manual) && !t.FromLog:
		return "all locks, and the job records that had not reached the arbiter"
	case t.Reason == Abandoned, t.Reason == Manual:
		return "the latest grants and job records"
	case t.Reason == WasClosed && t.Pause > 0:
		return "the locks that were held when the last voter stopped"
	}
	return ""
}

// IsAfter reports whether r was written later than o. It is false if r is nil.
func (r *Record) IsAfter(o *Record) bool {
	return r != nil && cmp.Or(cmp.Compare(r.Generation, o.Generation), cmp.Compare(r.Sequence, o.Sequence)) > 0
}

// newest merges a record with what an instance remembers of it. One of them may be nil. It drops
// the marks that allow a quick takeover: they may be outdated.
func newest(read, known *Record) Record {
	if read = cmp.Or(read, known); !known.IsAfter(read) {
		known = read
	}
	r := *known
	r.Tokens, r.Longest, r.Off = max(r.Tokens, read.Tokens), r.Longest.covering(read.Longest), r.Off || read.Off
	r.Pair, r.Closed = Pair{}, Closed{}
	return r
}
