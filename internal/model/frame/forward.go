package frame

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/pb"
)

// Kind says what one member tells another about a call. The values are
// part of the wire between members.
type Kind uint8

const (
	// To the leader.
	Call   Kind = 1 // propose this command for me, under this number
	Read   Kind = 2 // how far must I have applied, and what time is it
	Leave  Kind = 3 // nobody waits for that call any more
	Change Kind = 8 // change the members for me, or lead elsewhere

	// From the leader.
	Queued Kind = 4 // the call's command waits in a lock's queue, or its early release is ordered
	Result Kind = 5 // the table's answer
	Index  Kind = 6 // the answer to Read
	Failed Kind = 7 // no answer of the table
)

// Departure is how the caller of a call has left. The values travel between members.
type Departure uint8

const (
	Cancelled    Departure = 1 // its context has ended
	Disconnected Departure = 2 // its connection was lost: its wait keeps its place
)

// Forward is one such message. id is the call's number at the member that asks.
type Forward struct {
	Kind Kind
	ID   uint64

	Cmd       command.Command     // Call
	Change    *membership.Request // Change
	Term      uint64              // Call, Change: the sender's, if the call must not arrive late; else 0
	Early     bool                // Call: the sender wants Queued for a release, as soon as that is ordered
	How       Departure           // Leave
	Result    command.Result      // Result
	Remaining command.Span        // Result: of the grant, by the leader's clock
	Timed     bool                // Result: remaining is known
	Waited    command.Span        // Result: from a wait's arrival at the leader until Remaining was read; 0 if not told
	Index     uint64              // Index
	Now       command.Time        // Index
	Failure   *failure.Failure    // Failed

	// Yields lets later forwards overtake this one. It is not sent.
	Yields bool
}

const (
	forwardBytes = 304 // of a Forward itself, beyond what its command and its result count
	failureBytes = 480 // of a failure, without its texts
)

// Size is about how much memory a forward takes. On the wire it takes less.
func (m *Forward) Size() int {
	l := &m.Result.Lock
	size := forwardBytes + m.Cmd.Size() + (&command.Command{Lock: l.ID, Client: l.Owner, Request: l.Request, Metadata: l.Metadata}).Size()
	if req := m.Change; req != nil {
		size += len(req.Transfer) + len(req.Change.Name) + len(req.Change.Address)
	}
	if f := m.Failure; f != nil {
		size += failureBytes + len(f.Message)
		for key, value := range f.Details {
			size += len(key) + len(value)
		}
	}
	return size
}

// IsCall reports whether a forward is a call, and not about one.
func (m *Forward) IsCall() bool { return m.Kind == Call || m.Kind == Change }

func appendForward(b []byte, m *Forward) []byte {
	b = codec.PutUint(b, 1, uint64(m.Kind))
	b = codec.PutUint(b, 2, m.ID)
	if m.Term != 0 {
		b = codec.PutUint(b, 8, m.Term)
	}
	switch m.Kind {
	case Call:
		open, at := codec.OpenMessage(b, 3)
		b = codec.CloseMessage(command.AppendCommand(open, &m.Cmd), at)
		if m.Early {
			b = codec.PutUint(b, 7, 1)
		}
	case Change:
		if m.Change.Transfer != "" {
			return codec.PutBytes(b, 12, []byte(m.Change.Transfer))
		}
		b = codec.PutBytes(b, 11, m.Change.Change.Encode())
	case Leave:
		b = codec.PutUint(b, 4, uint64(m.How))
	case Result:
		open, at := codec.OpenMessage(b, 5)
		b = codec.CloseMessage(command.AppendResult(open, &m.Result), at)
		b = codec.PutUint(b, 6, uint64(m.Remaining))
		b = codec.PutUint(b, 7, protowire.EncodeBool(m.Timed))
		if m.Waited != 0 {
			b = codec.PutUint(b, 9, uint64(m.Waited))
		}
	case Index:
		b = codec.PutUint(b, 8, m.Index)
		b = codec.PutUint(b, 9, uint64(m.Now))
	case Failed:
		b = codec.PutBytes(b, 10, appendFailure(nil, m.Failure))
	}
	return b
}

func decodeForward(b []byte) (Forward, error) {
	var m Forward
	err := codec.EachField(b, func(num protowire.Number, typ protowire.Type, n uint64, value []byte) (err error) {
		if (typ == protowire.BytesType) != (num == 3 || num == 5 || num >= 10) {
			return codec.UnknownField("forward", num, typ)
		}
		switch num {
		case 1:
			m.Kind = Kind(min(n, 255))
		case 2:
			m.ID = n
		case 3:
			m.Cmd, err = command.DecodeCommand(value)
		case 4:
			m.How = Departure(min(n, 255))
		case 5:
			m.Result, err = command.DecodeResult(value)
		case 6:
			m.Remaining = command.Span(n)
		case 7:
			m.Timed = protowire.DecodeBool(n)
		case 8:
			m.Index = n
		case 9:
			m.Now = command.Time(n)
		case 10:
			m.Failure, err = decodeFailure(value)
		case 11:
			m.Change = &membership.Request{}
			m.Change.Change, err = membership.DecodeChange(value)
		case 12:
			m.Change = &membership.Request{Transfer: string(value)}
		default:
			return codec.UnknownField("forward", num, typ)
		}
		return err
	})
	if err != nil {
		return Forward{}, err
	}
	if m.IsCall() { // fields 7 and 8 mean something else in a call
		m.Term, m.Index = m.Index, 0
		m.Early, m.Timed = m.Timed && m.Kind == Call, false
	}
	if m.Kind == Result { // so does field 9 in a result; all builds of this protocol accept it there
		m.Waited, m.Now = command.Span(m.Now), 0
	}
	return m, m.check()
}

// check refuses what would be misunderstood further in.
func (m *Forward) check() error {
	bad := false
	switch m.Kind {
	case Call:
		ofCaller := m.Cmd.Kind >= command.Acquire && m.Cmd.Kind <= command.Withdraw
		bad = !ofCaller && (m.Cmd.Kind != command.Detach || m.Cmd.Version == 0)
	case Leave:
		bad = m.How != Cancelled && m.How != Disconnected
	case Failed:
		bad = m.Failure == nil
	case Change:
		bad = m.Change == nil || !m.Change.Wanted()
	case Result:
		bad = m.Remaining < 0 || m.Waited < 0 || m.Result.Position < 0 || m.Result.Lock.Waiters < 0
	case Index:
		bad = m.Now < 0
	case Read, Queued:
	default:
		return fmt.Errorf("%w: forward of kind %d", codec.ErrUnknownFormat, m.Kind)
	}
	if bad {
		return fmt.Errorf("%w: forward of kind %d", codec.ErrMalformed, m.Kind)
	}
	return nil
}

func appendFailure(b []byte, f *failure.Failure) []byte {
	b = codec.PutUint(b, 1, uint64(f.Code))
	b = codec.PutBytes(b, 2, []byte(f.Message))
	for _, p := range command.MetadataOf(f.PublicDetails()) {
		detail := codec.PutBytes(nil, 1, []byte(p.Key))
		b = codec.PutBytes(b, 3, codec.PutBytes(detail, 2, []byte(p.Value)))
	}
	b = codec.PutUint(b, 4, protowire.EncodeBool(f.Again))
	return codec.PutUint(b, 5, protowire.EncodeBool(f.Interrupted))
}

func decodeFailure(b []byte) (*failure.Failure, error) {
	f := &failure.Failure{Details: map[string]string{}}
	err := codec.EachField(b, func(num protowire.Number, typ protowire.Type, n uint64, value []byte) error {
		if (typ == protowire.BytesType) != (num == 2 || num == 3) {
			return codec.UnknownField("failure", num, typ)
		}
		switch num {
		case 1:
			f.Code = pb.ErrorCode(n)
		case 2:
			f.Message = string(value)
		case 3:
			return decodeDetail(value, f.Details)
		case 4:
			f.Again = protowire.DecodeBool(n)
		case 5:
			f.Interrupted = protowire.DecodeBool(n)
		default:
			return codec.UnknownField("failure", num, typ)
		}
		return nil
	})
	f.SetPublicDetails(f.Details)
	return f, err
}

func decodeDetail(b []byte, into map[string]string) error {
	var key, value string
	err := codec.EachField(b, func(num protowire.Number, typ protowire.Type, _ uint64, v []byte) error {
		switch {
		case num == 1 && typ == protowire.BytesType:
			key = string(v)
		case num == 2 && typ == protowire.BytesType:
			value = string(v)
		default:
			return codec.UnknownField("detail", num, typ)
		}
		return nil
	})
	into[key] = value
	return err
}
