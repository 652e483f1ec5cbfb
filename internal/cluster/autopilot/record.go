package autopilot

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// RecordFormat is the version of the arbiter's record. A writer drops the keys that it does not
// know, so a key that must stay needs a new version.
const RecordFormat = 1

// MaxWorkBytes bounds the copy of finished work.
const MaxWorkBytes = 64 << 10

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

	Began Takeover `json:"began,omitzero"`
	Work  Work     `json:"work,omitzero"`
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

// Work is a copy of the records of jobs and of Once, as of one entry of the log.
type Work struct {
	Term    uint64       `json:"term"`
	Index   uint64       `json:"index,string"`
	Records []WorkRecord `json:"records,omitempty"`
	LeftOut int          `json:"left_out,omitempty"`
}

// WorkRecord is an fsm.Record.
type WorkRecord struct {
	Lock     string            `json:"lock"`
	Owner    string            `json:"owner"`
	Token    int64             `json:"token,string"`
	Left     time.Duration     `json:"left_ns"`
	Metadata map[string]string `json:"metadata,omitempty"`
}

// CopyWork keeps what fits into MaxWorkBytes: first the pauses, then the jobs, then the newest records of Once.
func CopyWork(term, index uint64, records []fsm.Record) Work {
	kind := func(r *fsm.Record) int {
		return rank(!input.IsJobPause(r.Lock, r.Owner)) + rank(!input.IsJobOwner(r.Owner))
	}
	slices.SortFunc(records, func(a, b fsm.Record) int { return cmp.Or(kind(&a)-kind(&b), cmp.Compare(b.Token, a.Token)) })
	w, size := Work{Term: term, Index: index}, 0
	for _, r := range records {
		one := WorkRecord{Lock: r.Lock, Owner: r.Owner, Token: r.Token, Left: time.Duration(r.Left), Metadata: r.Metadata.ToMap()}
		text, _ := json.Marshal(one) // strings and numbers: no error
		if size += len(text) + 1; size > MaxWorkBytes {
			break
		}
		w.Records = append(w.Records, one)
	}
	w.LeftOut = len(records) - len(w.Records)
	return w
}

// NewestWork is the newest of a record's copy and those of the survivors.
func NewestWork(w Work, asked []Survivor) Work {
	for _, s := range asked {
		if s.Work != nil && s.Log.Compare(&Log{Term: w.Term, Index: w.Index}) > 0 {
			w = *s.Work
		}
	}
	return w
}

// Beyond returns the records if a log ends before the copy was made. A log that is not older has its own.
func (w *Work) Beyond(log *Log) (records []fsm.Record) {
	if log.Compare(&Log{Term: w.Term, Index: w.Index}) >= 0 {
		return nil
	}
	for _, r := range w.Records {
		records = append(records, fsm.Record{Lock: r.Lock, Owner: r.Owner, Token: r.Token, Left: command.Span(r.Left), Metadata: command.MetadataOf(r.Metadata)})
	}
	return records
}

// Signer returns a MAC of a record for each secret of the cluster. It is nil if there is no secret.
type Signer func(record []byte) [][]byte

func (s Signer) macs(record []byte) [][]byte {
	if s == nil {
		sum := sha256.Sum256(record)
		return [][]byte{sum[:]}
	}
	return s(record)
}

type envelope struct {
	Format int             `json:"raftlock_arbiter"`
	Record json.RawMessage `json:"record"`
	MACs   [][]byte        `json:"macs"`
}

// Seal returns the bytes that the arbiter stores.
func (r *Record) Seal(sign Signer) ([]byte, error) {
	text, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	return json.Marshal(envelope{RecordFormat, text, sign.macs(text)})
}

// OpenRecord reads what Seal has written. It returns nil if there is no record.
func OpenRecord(data []byte, sign Signer) (*Record, error) {
	if len(data) == 0 {
		return nil, nil
	}
	const damaged = "the record is unreadable: if no other program uses it, delete it, and the cluster writes it again"
	var e envelope
	if json.Unmarshal(data, &e) != nil || e.Format < 1 {
		return nil, errors.New(damaged)
	}
	if e.Format > RecordFormat {
		return nil, fmt.Errorf("the record has format %d, and this build reads up to %d: upgrade this instance", e.Format, RecordFormat)
	}
	isListed := func(own []byte) bool {
		return slices.ContainsFunc(e.MACs, func(mac []byte) bool { return hmac.Equal(mac, own) })
	}
	if !slices.ContainsFunc(sign.macs(e.Record), isListed) {
		return nil, errors.New("the record was written with another secret, or was edited: give each service its own record; " +
			"if you have replaced the secret, list the old one after the new one; if that cluster is gone for good, delete the record")
	}
	r := new(Record)
	if json.Unmarshal(e.Record, r) != nil || r.Cluster == 0 || r.Current.Grace <= 0 {
		return nil, errors.New(damaged)
	}
	return r, nil
}

// Foreign returns an error if the record is not of this cluster. The ID is 0 if it is not known.
func (r *Record) Foreign(cluster uint64, name string) error {
	if r.ClusterName == name && r.Cluster == cmp.Or(cluster, r.Cluster) {
		return nil
	}
	return fmt.Errorf("the record belongs to another cluster (%.64q, ID %016x, last written from %.100q): give each service its own record; "+
		"if that cluster is gone for good, delete the record", r.ClusterName, r.Cluster, r.Writer)
}
