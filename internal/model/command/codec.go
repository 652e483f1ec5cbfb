package command

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/pb"
)

// The bytes of entries, commands and results. Entries stand on disk for ever;
// all three travel between members of neighbouring builds. Each is a format
// byte and then fields as protobuf writes them:
//
//	entry   = format, { 1 stamp, 2 wall, 3 first, 4 floor, 5 lockWaiters, 6 locks, 7 waiters, 8 command*,
//	                    9 bytes (since format 2) }
//	command = format, { 1 kind, 2 wait, 3 attempt, 4 priority, 5 lock, 6 client, 7 request, 8 version,
//	                    9 ttl, 10 timeout, 11 claim, 12 age, 13 pair*,
//	                    14 weight, 15 limit, 16 quota of locks, 17 of waiters, 18 of bytes (since format 3),
//	                    19 asker (since format 4) }
//	result  = format, { 1 code, 2 queued, 3 promoted, 4 waiter, 5 claim, 6 position, 7 limit, 8 lock }
//	lock    = { 1 id, 2 owner, 3 request, 4 version, 5 end, 6 acquired, 7 modified, 8 waiters, 9 pair*,
//	            10 floor (since format 3) }
//	pair    = { 1 key, 2 value }
//
// Text is wire type 2, all else a varint; priority is zigzag, other signed
// numbers are two's complement. age is the entry's stamp less the command's
// arrival (0 on the wire between members, where neither is set). A command
// inside an entry has no format byte of its own. These numbers are part of the
// disk format: fields are added, never changed.
//
// There is one encoding of a value: fields in order of their numbers, none that
// is zero, no varint longer than need be. The decoders refuse all else, so that
// what they accept encodes to the same bytes, and what the encoders write of a
// known kind is always accepted and decodes to the same value (an arrival
// outside of 0…stamp is moved to the nearest end, a negative stamp to 0).

// AppendEntry appends the bytes of an entry to dst. The entry must have no field of a later format than its own.
func AppendEntry(dst []byte, e *Entry) []byte {
	stamp := max(e.Stamp, 0)
	dst = append(dst, byte(e.Format))
	dst = codec.PutUint(dst, 1, uint64(stamp))
	dst = codec.PutUint(dst, 2, uint64(e.Wall))
	dst = codec.PutBool(dst, 3, e.First)
	dst = codec.PutUint(dst, 4, uint64(e.Floor))
	dst = codec.PutUint(dst, 5, uint64(e.Bounds.LockWaiters))
	dst = codec.PutUint(dst, 6, uint64(e.Bounds.Locks))
	dst = codec.PutUint(dst, 7, uint64(e.Bounds.Waiters))
	for i := range e.Commands {
		var at int
		dst, at = codec.OpenMessage(dst, 8)
		dst = appendCommandFields(dst, &e.Commands[i], stamp)
		dst = codec.CloseMessage(dst, at)
	}
	return codec.PutUint(dst, 9, uint64(e.Bounds.Bytes))
}

// DecodeEntry reads what AppendEntry wrote. The entry shares no memory with b.
func DecodeEntry(b []byte) (Entry, error) {
	var e Entry
	if err := DecodeEntryInto(b, &e); err != nil {
		return Entry{}, err
	}
	return e, nil
}

// DecodeEntryInto is DecodeEntry with the array of e's commands used again. After
// an error e holds nothing of use.
func DecodeEntryInto(b []byte, e *Entry) error {
	*e = Entry{Commands: e.Commands[:0]}
	f, err := codec.Open(b, uint8(NewestFormat), "entry", 8)
	if err != nil {
		return err
	}
	e.Format = Format(b[0])
	names := &codec.RecentNames{}
	for f.Next() {
		switch f.Num {
		case 1:
			e.Stamp = Time(f.NonNegative())
		case 2:
			e.Wall = int64(f.Uint())
		case 3:
			e.First = f.Bool()
		case 4:
			e.Floor = int64(f.Uint())
		case 5:
			e.Bounds.LockWaiters = int64(f.Uint())
		case 6:
			e.Bounds.Locks = int64(f.Uint())
		case 7:
			e.Bounds.Waiters = int64(f.Uint())
		case 8:
			if cap(e.Commands) == 0 {
				e.Commands = make([]Command, 0, f.CountRepeated())
			}
			e.Commands = append(e.Commands, Command{})
			c := &e.Commands[len(e.Commands)-1]
			if err := e.Format.decodeCommandFields(f.Message(), e.Stamp, names, c); err != nil {
				f.Fail(err)
			}
		case 9:
			if e.Bounds.Bytes = int64(f.Uint()); !e.Format.Has(BytesLimit) {
				f.Unknown()
			}
		default:
			f.Unknown()
		}
	}
	return f.Err
}

// AppendCommand appends the bytes of a command that is not in an entry yet: its
// arrival is left out.
func AppendCommand(dst []byte, c *Command) []byte {
	dst = append(dst, byte(NewestFormat))
	return appendCommandFields(dst, c, 0)
}

// DecodeCommand reads what AppendCommand wrote.
func DecodeCommand(b []byte) (Command, error) {
	if _, err := codec.Open(b, uint8(NewestFormat), "command", 0); err != nil {
		return Command{}, err
	}
	var c Command
	if err := Format(b[0]).decodeCommandFields(b[1:], 0, &codec.RecentNames{}, &c); err != nil {
		return Command{}, err
	}
	return c, nil
}

func appendCommandFields(dst []byte, c *Command, stamp Time) []byte {
	dst = codec.PutUint(dst, 1, uint64(c.Kind))
	dst = codec.PutBool(dst, 2, c.Wait)
	dst = codec.PutUint(dst, 3, uint64(int64(c.Attempt)))
	dst = codec.PutUint(dst, 4, protowire.EncodeZigZag(int64(c.Priority)))
	dst = codec.PutText(dst, 5, c.Lock)
	dst = codec.PutText(dst, 6, c.Client)
	dst = codec.PutText(dst, 7, c.Request)
	dst = codec.PutUint(dst, 8, uint64(c.Version))
	dst = codec.PutUint(dst, 9, uint64(c.TTL))
	dst = codec.PutUint(dst, 10, uint64(c.Timeout))
	dst = codec.PutUint(dst, 11, c.Claim)
	dst = codec.PutUint(dst, 12, uint64(stamp-min(max(c.Arrival, 0), stamp)))
	dst = c.Metadata.AppendTo(dst, 13)
	dst = c.Share.AppendTo(dst, 14)
	dst = codec.PutUint(dst, 16, uint64(c.Quota.Locks))
	dst = codec.PutUint(dst, 17, uint64(c.Quota.Waiters))
	dst = codec.PutUint(dst, 18, uint64(c.Quota.Bytes))
	return codec.PutUint(dst, 19, c.Asker)
}

func (v Format) readQuota(f *codec.Reader, q *Quota) {
	switch {
	case !v.Has(Quotas):
		f.Unknown()
	case f.Num == 16:
		q.Locks = int64(f.Uint())
	case f.Num == 17:
		q.Waiters = int64(f.Uint())
	default:
		q.Bytes = int64(f.Uint())
	}
}

func (v Format) decodeCommandFields(b []byte, stamp Time, names *codec.RecentNames, c *Command) error {
	f := codec.NewReader(b, "command", 13)
	c.Arrival = stamp
	for f.Next() {
		switch f.Num {
		case 1:
			c.Kind = readCommandKind(&f)
		case 2:
			c.Wait = f.Bool()
		case 3:
			c.Attempt = f.Int32()
		case 4:
			c.Priority = f.Zigzag32()
		case 5:
			c.Lock = names.Lock(f.Text())
		case 6:
			c.Client = names.Client(f.Text())
		case 7:
			c.Request = string(f.Text())
		case 8:
			c.Version = int64(f.Uint())
		case 9:
			c.TTL = Span(f.Uint())
		case 10:
			c.Timeout = Span(f.Uint())
		case 11:
			c.Claim = f.Uint()
		case 12:
			c.Arrival = readArrival(&f, stamp)
		case 13:
			c.Metadata.ReadPair(&f)
		case 14:
			c.Share.Weight = v.since(Shares, &f).Int32()
		case 15:
			c.Share.Limit = v.since(Shares, &f).Int32()
		case 16, 17, 18:
			v.readQuota(&f, &c.Quota)
		case 19:
			c.Asker = v.since(Askers, &f).Uint()
		default:
			f.Unknown()
		}
	}
	if f.Err == nil && c.Kind == 0 {
		f.Malformed("no kind")
	}
	return f.Err
}

// AppendResult appends the bytes of a result to dst.
func AppendResult(dst []byte, r *Result) []byte {
	dst = append(dst, byte(NewestFormat))
	dst = codec.PutUint(dst, 1, uint64(int64(r.Code)))
	dst = codec.PutBool(dst, 2, r.Queued)
	dst = codec.PutBool(dst, 3, r.Promoted)
	dst = codec.PutUint(dst, 4, r.Waiter)
	dst = codec.PutUint(dst, 5, r.Claim)
	dst = codec.PutUint(dst, 6, uint64(int64(r.Position)))
	dst = codec.PutUint(dst, 7, uint64(r.Limit))
	before := len(dst)
	dst, at := codec.OpenMessage(dst, 8)
	dst = appendLockFields(dst, &r.Lock)
	if len(dst) == at {
		return dst[:before]
	}
	return codec.CloseMessage(dst, at)
}

// DecodeResult reads what AppendResult wrote. The result shares no memory with
// b.
func DecodeResult(b []byte) (Result, error) {
	f, err := codec.Open(b, uint8(NewestFormat), "result", 0)
	if err != nil {
		return Result{}, err
	}
	var r Result
	for f.Next() {
		switch f.Num {
		case 1:
			r.Code = pb.ErrorCode(f.Int32())
		case 2:
			r.Queued = f.Bool()
		case 3:
			r.Promoted = f.Bool()
		case 4:
			r.Waiter = f.Uint()
		case 5:
			r.Claim = f.Uint()
		case 6:
			r.Position = f.Int32()
		case 7:
			r.Limit = int64(f.Uint())
		case 8:
			f.Fail(Format(b[0]).decodeLockFields(f.Text(), &r.Lock))
		default:
			f.Unknown()
		}
	}
	if f.Err != nil {
		return Result{}, f.Err
	}
	return r, nil
}

func appendLockFields(dst []byte, l *Lock) []byte {
	dst = codec.PutText(dst, 1, l.ID)
	dst = codec.PutText(dst, 2, l.Owner)
	dst = codec.PutText(dst, 3, l.Request)
	dst = codec.PutUint(dst, 4, uint64(l.Version))
	dst = codec.PutUint(dst, 5, uint64(max(l.End, 0)))
	dst = codec.PutUint(dst, 6, uint64(l.Acquired))
	dst = codec.PutUint(dst, 7, uint64(l.Modified))
	dst = codec.PutUint(dst, 8, uint64(int64(l.Waiters)))
	dst = l.Metadata.AppendTo(dst, 9)
	return codec.PutUint(dst, 10, uint64(l.Floor))
}

func (v Format) decodeLockFields(b []byte, l *Lock) error {
	f := codec.NewReader(b, "lock", 9)
	for f.Next() {
		switch f.Num {
		case 1:
			l.ID = string(f.Text())
		case 2:
			l.Owner = string(f.Text())
		case 3:
			l.Request = string(f.Text())
		case 4:
			l.Version = int64(f.Uint())
		case 5:
			l.End = Time(f.NonNegative())
		case 6:
			l.Acquired = int64(f.Uint())
		case 7:
			l.Modified = int64(f.Uint())
		case 8:
			l.Waiters = f.Int32()
		case 9:
			l.Metadata.ReadPair(&f)
		case 10:
			l.Floor = int64(v.since(Shares, &f).Uint())
		default:
			f.Unknown()
		}
	}
	return f.Err
}

// since returns f. It refuses the field at hand if v is older than the format that brought it.
func (v Format) since(brought Format, f *codec.Reader) *codec.Reader {
	if !v.Has(brought) {
		f.Unknown()
	}
	return f
}

func readArrival(f *codec.Reader, stamp Time) Time {
	age := Time(f.NonNegative())
	if age > stamp {
		f.Malformed("out of range")
	}
	return stamp - age
}

func readCommandKind(f *codec.Reader) Kind {
	v := f.Uint()
	if v > uint64(Detach) {
		f.Fail(fmt.Errorf("%w: command of kind %d, this build (format %d) knows kinds up to %d",
			codec.ErrUnknownFormat, v, NewestFormat, Detach))
		return 0
	}
	return Kind(v)
}
