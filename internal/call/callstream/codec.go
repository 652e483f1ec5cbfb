package callstream

import (
	"encoding/binary"
	"errors"
	"maps"
	"math"
	"slices"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/pb"
)

var errMalformed = errors.New("an item is malformed")

func appendRequest(b []byte, r *Request) []byte {
	kind := r.Kind
	if r.Early {
		kind = earlyRelease
	}
	b = appendInts(append(b, byte(kind)), int64(r.tag))
	if r.Kind == cancel {
		return b
	}
	b = appendText(appendText(appendInts(b, int64(r.Within)), r.LockID), r.ClientID)
	switch r.Kind {
	case Release:
		return appendInts(b, r.Version)
	case Renew:
		return appendInts(b, r.Version, int64(r.TTL))
	case Withdraw:
		return appendInts(appendText(b, r.RequestID), int64(r.Asker))
	}
	b = appendInts(appendText(b, r.RequestID), int64(r.Attempt), int64(r.TTL))
	b = appendInts(appendBool(b, r.Wait), int64(r.WaitTimeout), int64(r.Priority), int64(r.Weight), int64(r.Limit))
	return appendMap(b, r.Metadata)
}

func (d *decoder) request() (r Request) {
	r.Kind, r.tag = Kind(d.byte()), d.tag()
	if r.Kind == cancel {
		return r
	}
	r.Within, r.LockID, r.ClientID = d.span(), d.text(), d.text()
	switch r.Kind {
	case Acquire:
		r.RequestID, r.Attempt, r.TTL, r.Wait, r.WaitTimeout = d.text(), d.int32(), d.span(), d.bool(), d.span()
		r.Priority, r.Weight, r.Limit = d.int32(), d.int32(), d.int32()
		if r.tooLarge = d.skipLargeMap(); !r.tooLarge {
			r.Metadata = d.textMap()
		}
	case Release:
		r.Version = d.int()
	case earlyRelease:
		r.Kind, r.Version, r.Early, r.wantsQueued = Release, d.int(), true, true
	case Renew:
		r.Version, r.TTL = d.int(), d.span()
	case Withdraw:
		r.RequestID, r.Asker = d.text(), uint64(d.int())
	default:
		d.fail()
	}
	return r
}

func appendReply(b []byte, r *Reply) []byte {
	b = appendInts(append(b, byte(r.Kind)), int64(r.tag))
	switch r.Kind {
	case Granted:
		return appendMap(appendInts(b, r.Version, r.Floor, r.AcquiredAt, int64(r.Remaining)), r.Metadata)
	case Released:
		return appendBool(b, r.Promoted)
	case Refused:
		return appendAdvice(appendDetail(b, r.Error), r.Advice)
	case Failed:
		return appendDetail(b, r.Error)
	}
	return b
}

func (d *decoder) reply() (r Reply) {
	r.Kind, r.tag = Kind(d.byte()), d.tag()
	switch r.Kind {
	case Granted:
		r.Version, r.Floor, r.AcquiredAt, r.Remaining, r.Metadata = d.int(), d.int(), d.int(), d.span(), d.textMap()
	case Released:
		r.Promoted = d.bool()
	case Refused:
		r.Error, r.Advice = d.detail(), d.advice()
	case Failed:
		r.Error = d.detail()
	case Declined, Withdrawn, queued:
	default:
		d.fail()
	}
	return r
}

func appendDetail(b []byte, e *pb.ErrorDetail) []byte {
	return appendMap(appendText(appendInts(b, int64(e.GetCode())), e.GetMessage()), e.GetDetails())
}

func (d *decoder) detail() *pb.ErrorDetail {
	return &pb.ErrorDetail{Code: pb.ErrorCode(d.int32()), Message: d.text(), Details: d.textMap()}
}

func appendAdvice(b []byte, a *pb.BackoffAdvice) []byte {
	if b = appendBool(b, a != nil); a == nil {
		return b
	}
	b = appendInts(b, int64(a.GetInitialBackoff().AsDuration()), int64(a.GetMaxBackoff().AsDuration()))
	b = binary.LittleEndian.AppendUint64(b, math.Float64bits(a.GetMultiplier()))
	return binary.LittleEndian.AppendUint64(b, math.Float64bits(a.GetJitterFactor()))
}

func (d *decoder) advice() *pb.BackoffAdvice {
	if !d.bool() {
		return nil
	}
	return &pb.BackoffAdvice{
		InitialBackoff: durationpb.New(d.span()), MaxBackoff: durationpb.New(d.span()),
		Multiplier: d.float(), JitterFactor: d.float(),
	}
}

func appendInts(b []byte, ints ...int64) []byte {
	for _, n := range ints {
		b = binary.AppendVarint(b, n)
	}
	return b
}

func appendBool(b []byte, yes bool) []byte {
	if yes {
		return append(b, 1)
	}
	return append(b, 0)
}

func appendText(b []byte, s string) []byte {
	return append(binary.AppendVarint(b, int64(len(s))), s...)
}

// appendMap sorts the keys, so that the same map has the same bytes.
func appendMap(b []byte, m map[string]string) []byte {
	if b = appendInts(b, int64(len(m))); len(m) == 0 {
		return b
	}
	keys := slices.AppendSeq(make([]string, 0, 8), maps.Keys(m))
	slices.Sort(keys)
	for _, key := range keys {
		b = appendText(appendText(b, key), m[key])
	}
	return b
}

// decoder reads items. After an error it has nothing left, and returns zeros.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) fail() { d.rest, d.err = nil, errMalformed }

func (d *decoder) bytes(n int64) []byte {
	if n < 0 || n > int64(len(d.rest)) {
		d.fail()
		return nil
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) byte() byte {
	if b := d.bytes(1); b != nil {
		return b[0]
	}
	return 0
}

func (d *decoder) bool() bool {
	b := d.byte()
	if b > 1 {
		d.fail()
	}
	return b == 1
}

func (d *decoder) int() int64 {
	n, size := binary.Varint(d.rest)
	if size <= 0 {
		d.fail()
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *decoder) between(low, high int64) int64 {
	n := d.int()
	if n < low || n > high {
		d.fail()
		return 0
	}
	return n
}

func (d *decoder) int32() int32        { return int32(d.between(math.MinInt32, math.MaxInt32)) }
func (d *decoder) tag() int32          { return int32(d.between(0, 2*window-1)) }
func (d *decoder) span() time.Duration { return time.Duration(d.int()) }

func (d *decoder) float() float64 {
	if b := d.bytes(8); b != nil {
		return math.Float64frombits(binary.LittleEndian.Uint64(b))
	}
	return 0
}

// text copies: the lock table keeps names, and must not keep the whole message with them.
func (d *decoder) text() string {
	b := d.bytes(d.int())
	if !utf8.Valid(b) {
		d.fail()
		return ""
	}
	return string(b)
}

// skipLargeMap passes over a map of more than maxEntries, and reports that. It leaves a smaller one.
func (d *decoder) skipLargeMap() bool {
	if n, _ := binary.Varint(d.rest); n <= maxEntries {
		return false
	}
	for range 2 * d.between(0, int64(len(d.rest)/2)) {
		d.bytes(d.int())
	}
	return true
}

func (d *decoder) textMap() map[string]string {
	n := d.between(0, int64(len(d.rest)/2))
	if n == 0 {
		return nil
	}
	m := map[string]string{}
	for range n {
		key := d.text()
		m[key] = d.text()
	}
	return m
}
