package frame

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/snapshot"
)

// Offer is what a snapshot is announced with.
type Offer struct {
	Size    uint64
	Message *raftpb.Message // MsgSnap
}

func (o *Offer) Encode() ([]byte, error) {
	m, err := proto.Marshal(o.Message)
	if err != nil {
		return nil, fmt.Errorf("encode offer: %w", err)
	}
	return codec.PutBytes(codec.PutUint(nil, 1, o.Size), 2, m), nil
}

func DecodeOffer(b []byte) (Offer, error) {
	if err := checkParts(b, 2); err != nil {
		return Offer{}, err
	}
	o := Offer{Message: new(raftpb.Message)}
	err := codec.EachField(b, func(num protowire.Number, typ protowire.Type, n uint64, value []byte) error {
		switch {
		case num == 1 && typ == protowire.VarintType:
			o.Size = n
		case num == 2 && typ == protowire.BytesType:
			if err := proto.Unmarshal(value, o.Message); err != nil {
				return fmt.Errorf("%w: raft message: %w", codec.ErrMalformed, err)
			}
		default:
			return codec.UnknownField("offer", num, typ)
		}
		return nil
	})
	return o, err
}

// Check refuses an offer that did not come from the member at the other end, or
// that no leader makes.
func (o *Offer) Check(from, self uint64) error {
	m := o.Message
	meta := m.GetSnapshot().GetMetadata()
	switch {
	case m.GetType() != raftpb.MsgSnap || m.GetFrom() != from || m.GetTo() != self || m.GetTerm() == 0 || len(m.GetEntries()) > 0 || len(m.GetResponses()) > 0:
		return fmt.Errorf("%w: offer of %v from %d to %d on the stream from %d to %d", codec.ErrMalformed, m.GetType(), m.GetFrom(), m.GetTo(), from, self)
	case meta.GetIndex() <= snapshot.FirstIndex || meta.GetTerm() == 0 || meta.GetTerm() > m.GetTerm() || o.Size == 0,
		max(m.GetTerm(), meta.GetIndex()) > maxNumber:
		return fmt.Errorf("%w: offer of %d bytes up to entry %d of term %d, in term %d", codec.ErrMalformed, o.Size, meta.GetIndex(), meta.GetTerm(), m.GetTerm())
	}
	return nil
}

// Answer is what the receiver says.
type Answer struct {
	Done    bool
	Refusal string
}

func (a *Answer) Encode() []byte {
	b := codec.PutUint(nil, 1, protowire.EncodeBool(a.Done))
	if a.Refusal != "" {
		b = codec.PutBytes(b, 2, []byte(a.Refusal))
	}
	return b
}

func DecodeAnswer(b []byte) (Answer, error) {
	var a Answer
	err := codec.EachField(b, func(num protowire.Number, typ protowire.Type, n uint64, value []byte) error {
		switch {
		case num == 1 && typ == protowire.VarintType:
			a.Done = protowire.DecodeBool(n)
		case num == 2 && typ == protowire.BytesType:
			a.Refusal = string(value)
		default:
			return codec.UnknownField("answer to a snapshot", num, typ)
		}
		return nil
	})
	return a, err
}
