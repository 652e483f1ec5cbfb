package mandate

import (
	"cmp"
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/model/fsm"
)

// maxGrace is the longest grace period that an instance can be given.
const maxGrace = 24 * time.Hour

// Foreign is the error for a record of another cluster. While that cluster renews it, two services share
// one record by mistake. If nobody does, it has come with a copy of a database, or its cluster is gone, or the
// service has changed its cluster name or its secret. Then it counts as deleted, except that its tokens and
// leases are respected, and that a takeover keeps its finished work.
type Foreign struct {
	// Record may lack a valid MAC. So it can only make this cluster wait, lift its tokens, and add finished work.
	Record *Record
	Cause  string
	// IsJoinable: only the cluster's ID differs, so a newcomer with this instance's settings would take it for its own.
	IsJoinable bool
}

func (f *Foreign) Error() string {
	return fmt.Sprintf("%s; it was last written from %.100q%s, and is replaced if nobody renews it; otherwise give each service its own record",
		f.Cause, f.Record.Writer, f.Record.onHost())
}

// isPlausible keeps an edited record from using up the tokens.
func (r *Record) isPlausible() bool {
	const room = fsm.MaxTokenFloor / 16
	return r.Tokens < fsm.MaxTokenFloor-room && r.Longest.Grace <= maxGrace && len(r.Longest.TTL.ByName) <= fsm.MaxNamedLeases
}

// CheckCluster returns a *Foreign if the record is not of this cluster. The ID is 0 if it is not known.
func (r *Record) CheckCluster(cluster uint64, name string) error {
	if r.ClusterName == name && r.Cluster == cmp.Or(cluster, r.Cluster) {
		return nil
	}
	cause := fmt.Sprintf("the record belongs to another cluster (%.64q, ID %016x)", r.ClusterName, r.Cluster)
	return &Foreign{Record: r, Cause: cause, IsJoinable: r.ClusterName == name}
}

// IsUnattended reports whether a record that is unchanged for so long has no living leader. That is enough
// for a leader with a mandate to replace it, because nobody can have taken over from that leader.
func (f *Foreign) IsUnattended(unchanged time.Duration) bool {
	return unchanged >= missedRenewals*RenewalInterval(f.Record.Longest.Grace)
}

// Replacement is own with tokens above the foreign ones, for a leader to write.
func (f *Foreign) Replacement(own Record) Record {
	own.liftTokensAbove(f.Record)
	return own
}

// AsAbandoned is a record of the candidate's cluster, for MayTakeOver and Successor. The foreign one may be
// of the same service with another name or secret. So the candidate waits for its mandates and leases, too.
// It also keeps its finished work, unless it remembers another record, or a later state of this one.
func (f *Foreign) AsAbandoned(known *Record, fresh Record) *Record {
	r := fresh
	r.Off = f.Record.Off
	if known != nil {
		r = newest(nil, known)
	}
	if known == nil || known.ID == f.Record.ID && f.Record.IsAfter(known) {
		r.ID, r.Work = f.Record.ID, f.Record.Work // the rows belong to that ID
		r.Work.OtherMACs = true
	}
	r.Writer, r.Tokens = f.Record.Writer, max(r.Tokens, f.Record.Tokens)
	r.Longest = r.Longest.covering(r.Current).covering(f.Record.Longest)
	return &r
}
