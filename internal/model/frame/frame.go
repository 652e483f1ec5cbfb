package frame

import (
	"fmt"
	"math"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/model/codec"
)

// A frame is what one Send carries to a peer: any number of raft messages and
// forwarded calls, in the order of their numbers. Its bytes are protobuf's
// (fields 1 and 2, repeated), so that members of neighbouring versions can skip
// nothing by mistake: an unknown field is an error, and what a version may
// write is agreed on in the handshake.
//
//	1 bytes  a raftpb.Message
//	2 bytes  a forward:  1 kind  2 id  3 command  4 how  5 result
//	                     6 remaining  7 timed  8 index, or the term of a call
//	                     9 now  10 failure
//	                     11 change, or 12 the member that is to lead
//	         a failure:  1 code  2 message  3 detail (1 key, 2 value)
//	                     4 again  5 interrupted
type Frame struct {
	Messages []*raftpb.Message
	Forwards []Forward
}

func (f *Frame) Empty() bool { return len(f.Messages) == 0 && len(f.Forwards) == 0 }

// Encode makes the frame's bytes.
func (f *Frame) Encode() ([]byte, error) {
	total := 0
	for _, m := range f.Messages {
		total += protowire.SizeTag(1) + protowire.SizeBytes(proto.Size(m))
	}
	b := make([]byte, 0, total+128*len(f.Forwards))
	for _, m := range f.Messages {
		b = protowire.AppendTag(b, 1, protowire.BytesType)
		b = protowire.AppendVarint(b, uint64(proto.Size(m))) // leaves the sizes within m cached
		var err error
		if b, err = (proto.MarshalOptions{UseCachedSize: true}).MarshalAppend(b, m); err != nil {
			return nil, fmt.Errorf("encode raft message: %w", err)
		}
	}
	for i := range f.Forwards {
		open, at := codec.OpenMessage(b, 2)
		b = codec.CloseMessage(appendForward(open, &f.Forwards[i]), at)
	}
	return b, nil
}

// Decode reads a frame. The strings and entries in it do not point into b.
func Decode(b []byte) (Frame, error) {
	if err := checkParts(b, 1); err != nil {
		return Frame{}, err
	}
	var f Frame
	err := codec.EachField(b, func(num protowire.Number, typ protowire.Type, _ uint64, value []byte) error {
		switch {
		case num == 1 && typ == protowire.BytesType:
			m := new(raftpb.Message)
			if err := proto.Unmarshal(value, m); err != nil {
				return fmt.Errorf("%w: raft message: %w", codec.ErrMalformed, err)
			}
			f.Messages = append(f.Messages, m)
		case num == 2 && typ == protowire.BytesType:
			m, err := decodeForward(value)
			if err != nil {
				return err
			}
			f.AddForward(&m)
		default:
			return codec.UnknownField("frame", num, typ)
		}
		return nil
	})
	return f, err
}

// maxNumber is above all real terms and indexes. With greater ones, raft overflows and panics.
const maxNumber = math.MaxInt64

// CheckMessage refuses a raft message that did not come from the member at the
// other end, or that no member sends: raft would panic on some, and take others
// for its own.
func CheckMessage(m *raftpb.Message, from, self uint64) error {
	if m.GetFrom() != from || m.GetTo() != self {
		return fmt.Errorf("%w: raft message from %d to %d on the stream from %d to %d", codec.ErrMalformed, m.GetFrom(), m.GetTo(), from, self)
	}
	if m.GetTerm() == 0 {
		return fmt.Errorf("%w: raft message without a term", codec.ErrMalformed) // raft takes it for its own
	}
	if max(m.GetTerm(), m.GetIndex(), m.GetCommit()) > maxNumber {
		return fmt.Errorf("%w: raft message of term %d with index %d and commit %d", codec.ErrMalformed, m.GetTerm(), m.GetIndex(), m.GetCommit())
	}
	switch m.GetType() {
	case raftpb.MsgApp:
		return checkAppend(m)
	case raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp:
		if n := len(m.GetContext()); n != 0 && n != 8 {
			return fmt.Errorf("%w: heartbeat with a context of %d bytes", codec.ErrMalformed, n)
		}
	case raftpb.MsgAppResp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp, raftpb.MsgTimeoutNow:
	default:
		return fmt.Errorf("%w: raft message of type %v", codec.ErrMalformed, m.GetType())
	}
	if len(m.GetEntries()) > 0 || !raft.IsEmptySnap(m.GetSnapshot()) {
		return fmt.Errorf("%w: raft message of type %v with entries or a snapshot", codec.ErrMalformed, m.GetType())
	}
	return nil
}

// checkAppend holds an append to raft's own invariants: no gap, no falling
// term, nothing of a term that the sender has not reached.
func checkAppend(m *raftpb.Message) error {
	index, term := m.GetIndex(), m.GetLogTerm()
	for _, e := range m.GetEntries() {
		if e.GetIndex() != index+1 || e.GetTerm() < term || e.GetTerm() > m.GetTerm() {
			return fmt.Errorf("%w: entry %d (term %d) cannot follow entry %d (term %d)", codec.ErrMalformed, e.GetIndex(), e.GetTerm(), index, term)
		}
		index, term = e.GetIndex(), e.GetTerm()
	}
	if !raft.IsEmptySnap(m.GetSnapshot()) {
		return fmt.Errorf("%w: append with a snapshot", codec.ErrMalformed)
	}
	return nil
}

// Cut takes messages off the front of f until they exceed size bytes.
func (f *Frame) Cut(size int) Frame {
	taken, messages := 0, 0
	for messages < len(f.Messages) && taken <= size {
		taken += proto.Size(f.Messages[messages])
		messages++
	}
	forwards := 0
	for forwards < len(f.Forwards) && taken <= size {
		taken += f.Forwards[forwards].Size()
		forwards++
	}
	front := Frame{f.Messages[:messages], f.Forwards[:forwards]}
	f.Messages, f.Forwards = f.Messages[messages:], f.Forwards[forwards:]
	return front
}
