package snapshot

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// The bytes of a snapshot: all that a member must have to go on behind an entry
// of the log as if it had applied every entry itself. A snapshot is a row of
// records, cut into blocks. These numbers are part of the disk format: fields
// are added with a new version of the file (file.go), never changed.
//
//	snapshot = 1 header, 2 lock*, 3 waiter*, 4 request*, 5 end
//	header   = { 1 format, 2 cluster, 3 index, 4 term, 5 conf, 6 members, 7 at, 8 token, 9 seq,
//	             10 freeings, 11 stampTerm }
//	conf     = { 1 voters, 2 learners, 3 outgoing, 4 next, 5 autoLeave }
//	members  = { 1 index, 2 member* }
//	member   = { 1 name, 2 since, 3 node, 4 incarnation, 5 voter, 6 address }
//	lock     = { 1 id, 2 owner, 3 request, 4 version, 5 end, 6 since, 7 modified, 8 flags, 9 pair*,
//	             10 weight, 11 limit, 12 asker }
//	waiter   = { 1 lock, 2 client, 3 request, 4 number, 5 claim, 6 version, 7 ttl, 8 timeout,
//	             9 detachEnd, 10 joined, 11 priority, 12 flags, 13 pair*, 14 weight, 15 limit, 16 asker }
//	request  = { 1 end, 2 lock, 3 client, 4 request, 5 code, 6 limit }
//	end      = { 1 locks, 2 waiters, 3 requests, 4 hash }
//
// Fields are written by package codec, and there is one encoding of a
// state: locks by id, waiters by lock and place, requests as they are forgotten,
// node ids by value (8 bytes each, big end first), members by name. A block ends
// with the record that fills it. The decoders refuse all else.
//
// A lock with several holders has one record for each, by token. Only the first has modified.
//
// What came with a later format of entries (flags, a request's code and limit) is
// there only if such an entry was applied. Then the header names that format, and
// who cannot read it could not read the log either.

// Record says what a record is.
type Record = protowire.Number

const (
	recordHeader  Record = 1
	RecordLock    Record = 2
	RecordWaiter  Record = 3
	RecordRequest Record = 4
	recordEnd     Record = 5
)

const (
	blockFill = 64 << 10 // a block with this many bytes takes no further record
	maxBlock  = 1 << 20  // no record is so large that a block could exceed this
)

// Header is what a snapshot says besides the locks.
type Header struct {
	Format      command.Format // of the entries at that point of the log
	Cluster     uint64
	Index, Term uint64 // of the last entry in it
	Conf        Conf
	Members     membership.Roster

	At        command.Time
	Token     int64
	Seq       uint64
	Freeings  uint64
	StampTerm uint64 // the term of the last entry in it that has a stamp
}

// Conf is the configuration of raft, as node ids in order.
type Conf struct {
	Voters, Learners, Outgoing, Next []uint64
	AutoLeave                        bool
}

// Possible reports whether a cluster can have this configuration. Members change one at a
// time, so it is never a joint one.
func (c *Conf) Possible() bool {
	for _, id := range c.Learners {
		if _, votes := slices.BinarySearch(c.Voters, id); votes || !membership.ValidNode(id) {
			return false
		}
	}
	invalid := func(id uint64) bool { return !membership.ValidNode(id) }
	return len(c.Outgoing)+len(c.Next) == 0 && !c.AutoLeave && !slices.ContainsFunc(c.Voters, invalid)
}

func (h *Header) appendTo(dst []byte) []byte {
	dst = codec.PutUint(dst, 1, uint64(h.Format))
	dst = codec.PutUint(dst, 2, h.Cluster)
	dst = codec.PutUint(dst, 3, h.Index)
	dst = codec.PutUint(dst, 4, h.Term)
	dst, at := codec.OpenMessage(dst, 5)
	for i, ids := range [][]uint64{h.Conf.Voters, h.Conf.Learners, h.Conf.Outgoing, h.Conf.Next} {
		dst = putIDs(dst, protowire.Number(i+1), ids)
	}
	dst = codec.CloseMessage(codec.PutBool(dst, 5, h.Conf.AutoLeave), at)
	if h.Members.Index != 0 || len(h.Members.Members) > 0 {
		dst, at = codec.OpenMessage(dst, 6)
		dst = codec.CloseMessage(appendRoster(dst, &h.Members), at)
	}
	dst = codec.PutUint(dst, 7, uint64(h.At))
	dst = codec.PutUint(dst, 8, uint64(h.Token))
	dst = codec.PutUint(dst, 9, h.Seq)
	dst = codec.PutUint(dst, 10, h.Freeings)
	return codec.PutUint(dst, 11, h.StampTerm)
}

func decodeSnapshotHeader(b []byte) (*Header, error) {
	h := &Header{}
	f := codec.NewReader(b, "snapshot header", 0)
	for f.Next() {
		switch f.Num {
		case 1:
			h.Format = command.Format(min(f.Uint(), 255))
		case 2:
			h.Cluster = f.Uint()
		case 3:
			h.Index = f.Uint()
		case 4:
			h.Term = f.Uint()
		case 5:
			f.Fail(h.Conf.decode(f.Message()))
		case 6:
			f.Fail(decodeRoster(f.Text(), &h.Members))
		case 7:
			h.At = command.Time(f.NonNegative())
		case 8:
			h.Token = int64(f.Uint())
		case 9:
			h.Seq = f.Uint()
		case 10:
			h.Freeings = f.Uint()
		case 11:
			h.StampTerm = f.Uint()
		default:
			f.Unknown()
		}
	}
	if f.Err == nil && (h.Format == 0 || h.Index == 0 || h.Term == 0 || h.StampTerm > h.Term || len(h.Conf.Voters) == 0) {
		f.Malformed("invalid header")
	}
	return h, f.Err
}

func (c *Conf) decode(b []byte) error {
	f := codec.NewReader(b, "configuration", 0)
	for f.Next() {
		switch f.Num {
		case 1:
			c.Voters = readIDs(&f)
		case 2:
			c.Learners = readIDs(&f)
		case 3:
			c.Outgoing = readIDs(&f)
		case 4:
			c.Next = readIDs(&f)
		case 5:
			c.AutoLeave = f.Bool()
		default:
			f.Unknown()
		}
	}
	return f.Err
}

func putIDs(dst []byte, num protowire.Number, ids []uint64) []byte {
	if len(ids) == 0 {
		return dst
	}
	dst, at := codec.OpenMessage(dst, num)
	for _, id := range ids {
		for shift := 56; shift >= 0; shift -= 8 {
			dst = append(dst, byte(id>>shift))
		}
	}
	return codec.CloseMessage(dst, at)
}

// readIDs reads node ids, which rise and are not 0.
func readIDs(f *codec.Reader) (ids []uint64) {
	b := f.Text()
	if len(b)%8 != 0 {
		f.Malformed("truncated node ids")
		return nil
	}
	ids = make([]uint64, 0, len(b)/8)
	last := uint64(0)
	for ; len(b) > 0; b = b[8:] {
		id := uint64(0)
		for _, c := range b[:8] {
			id = id<<8 | uint64(c)
		}
		if id <= last {
			f.Malformed("node ids out of order")
			return nil
		}
		ids, last = append(ids, id), id
	}
	return ids
}

func appendRoster(dst []byte, m *membership.Roster) []byte {
	dst = codec.PutUint(dst, 1, m.Index)
	for i := range m.Members {
		var at int
		dst, at = codec.OpenMessage(dst, 2)
		dst = codec.CloseMessage(appendMember(dst, &m.Members[i]), at)
	}
	return dst
}

func decodeRoster(b []byte, m *membership.Roster) error {
	f := codec.NewReader(b, "members", 2)
	for f.Next() {
		switch f.Num {
		case 1:
			m.Index = f.Uint()
		case 2:
			var one membership.Member
			f.Fail(decodeMember(f.Message(), &one))
			if n := len(m.Members); n > 0 && m.Members[n-1].Name >= one.Name {
				f.Malformed("names out of order")
			}
			m.Members = append(m.Members, one)
		default:
			f.Unknown()
		}
	}
	return f.Err
}

func appendMember(dst []byte, m *membership.Member) []byte {
	dst = codec.PutText(dst, 1, m.Name)
	dst = codec.PutUint(dst, 2, m.Since)
	dst = codec.PutUint(dst, 3, m.Node)
	dst = codec.PutUint(dst, 4, m.Incarnation)
	dst = codec.PutBool(dst, 5, m.Voter)
	return codec.PutText(dst, 6, m.Address)
}

func decodeMember(b []byte, m *membership.Member) error {
	f := codec.NewReader(b, "member", 0)
	for f.Next() {
		switch f.Num {
		case 1:
			m.Name = string(f.Text())
		case 2:
			m.Since = f.Uint()
		case 3:
			m.Node = f.Uint()
		case 4:
			m.Incarnation = f.Uint()
		case 5:
			m.Voter = f.Bool()
		case 6:
			m.Address = string(f.Text())
		default:
			f.Unknown()
		}
	}
	if f.Err == nil && (m.Name == "" || (m.Node == 0) != (m.Incarnation == 0) || m.Voter && m.Node == 0) {
		f.Malformed("invalid member")
	}
	return f.Err
}

// Meta is what raft wants to know of a snapshot.
func (h *Header) Meta() *raftpb.SnapshotMetadata {
	return &raftpb.SnapshotMetadata{
		Index: new(h.Index), Term: new(h.Term),
		ConfState: &raftpb.ConfState{
			Voters: h.Conf.Voters, Learners: h.Conf.Learners,
			VotersOutgoing: h.Conf.Outgoing, LearnersNext: h.Conf.Next, AutoLeave: new(h.Conf.AutoLeave),
		},
	}
}

// ConfOf is raft's configuration as a snapshot has it.
func ConfOf(c *raftpb.ConfState) Conf {
	return Conf{
		Voters: sorted(c.GetVoters()), Learners: sorted(c.GetLearners()),
		Outgoing: sorted(c.GetVotersOutgoing()), Next: sorted(c.GetLearnersNext()), AutoLeave: c.GetAutoLeave(),
	}
}

func sorted(ids []uint64) []uint64 {
	ids = slices.Clone(ids)
	slices.Sort(ids)
	return ids
}

// FirstIndex is the index of the empty state that every log begins after.
const FirstIndex = 1
