package command

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/codec/codectest"
	"github.com/raftlock/raftlock/pb"
)

// Once a build is released, the files of testdata change only by added
// lines: bytes that stand on somebody's disk must read as they did.
var rewriteCodec = flag.Bool("rewrite-codec", false, "write the golden bytes of the codec anew")

var fullCommand = Command{
	Kind: Acquire, Wait: true, Attempt: 2, Priority: -3, Lock: "orders/42", Client: "web-1", Request: "req-7",
	Version: 1_700_000_000_000_001, TTL: 30_000_000_000, Timeout: 60_000_000_000, Claim: 9, Metadata: Metadata{{"app", "web"}, {"empty", ""}},
}

func goldenEntries() map[string]Entry {
	arrived := fullCommand
	arrived.Arrival = 4_999_000_000
	es := map[string]Entry{
		"empty": {},
		"alarm": {Stamp: 5_000_000_000, Wall: 1_700_000_000_000_000},
		"first": {Stamp: 5_000_000_000, Wall: 1_700_000_000_000_000, First: true, Floor: 1_700_000_000_000_000},
		"batch": {
			Stamp: 5_000_000_000, Wall: -1, Bounds: Bounds{LockWaiters: 10_000, Locks: 4_000_000, Waiters: 1_000_000},
			Commands: []Command{
				arrived,
				{Kind: Release, Lock: "orders/42", Client: "web-1", Version: -1, Arrival: 5_000_000_000},
			},
		},
		"extremes": {
			Stamp: Never, Wall: math.MinInt64, Floor: math.MinInt64,
			Bounds: Bounds{LockWaiters: math.MaxInt64, Locks: math.MinInt64, Waiters: -1},
			Commands: []Command{{
				Kind: Detach, Attempt: math.MinInt32, Priority: math.MinInt32, Version: math.MinInt64,
				TTL: math.MaxInt64, Timeout: math.MinInt64, Claim: math.MaxUint64,
				Metadata: Metadata{{"", ""}, {strings.Repeat("k", 200), "v"}},
			}},
		},
	}
	for kind := Acquire; kind <= Detach; kind++ {
		es[fmt.Sprintf("kind-%d", kind)] = Entry{Stamp: 1, Commands: []Command{{Kind: kind, Lock: "L", Client: "C", Arrival: 1}}}
	}
	for name, e := range es {
		e.Format = 1
		es[name] = e
	}
	es["asker"] = Entry{Format: 4, Stamp: 1, Commands: []Command{{Kind: Withdraw, Arrival: 1, Asker: 5}}}
	es["quota"] = Entry{Format: 3, Stamp: 1, Commands: []Command{{Kind: Acquire, Arrival: 1, Quota: Quota{Locks: 1, Waiters: 2, Bytes: 3}}}}
	es["share"] = Entry{Format: 3, Stamp: 1, Commands: []Command{{Kind: Acquire, Arrival: 1, Share: Share{Weight: 2, Limit: math.MaxInt32}}}}
	es["format-2"] = Entry{
		Format: 2, Stamp: 1, Bounds: Bounds{LockWaiters: 1, Locks: 2, Waiters: 3, Bytes: 2 << 30},
		Commands: []Command{{Kind: Detach, Lock: "L", Client: "C", Version: 7, Arrival: 1}},
	}
	return es
}

func goldenResults() map[string]Result {
	return map[string]Result{
		"empty":   {},
		"granted": {Code: pb.ErrorCode_OK, Lock: Lock{ID: "L", Owner: "A", Request: "r", Version: 7, End: 9, Acquired: 5, Modified: 6, Metadata: Metadata{{"a", "b"}}}},
		"queued":  {Code: pb.ErrorCode_OK, Queued: true, Waiter: 3, Claim: 4, Position: 2, Lock: Lock{ID: "L", Owner: "A", Version: 7, End: Never, Waiters: 3}},
		"full":    {Code: pb.ErrorCode_WAIT_QUEUE_FULL, Limit: 10_000, Lock: Lock{ID: "L", Owner: "A", Version: 7, Waiters: 10_000}},
		"freed":   {Code: pb.ErrorCode_OK, Promoted: true, Lock: Lock{ID: "L", Version: 7}},
		"extremes": {Code: math.MinInt32, Position: math.MinInt32, Limit: math.MinInt64, Waiter: math.MaxUint64,
			Lock: Lock{ID: strings.Repeat("x", 256), Version: math.MinInt64, Acquired: -1, Modified: -2, Waiters: -1}},
	}
}

// inFormat gives the bytes of a command or a result another format byte.
func inFormat(v Format, b []byte) []byte {
	b[0] = byte(v)
	return b
}

func TestGoldenBytes(t *testing.T) {
	var entries, commands, results []codectest.Case
	for name, e := range goldenEntries() {
		entries = append(entries, codectest.Case{Name: name, Bytes: AppendEntry(nil, &e), Want: e, Decode: func(b []byte) (any, error) { return DecodeEntry(b) }})
	}
	commands = append(commands,
		codectest.Case{Name: "full", Bytes: inFormat(OldestFormat, AppendCommand(nil, &fullCommand)), Decode: func(b []byte) (any, error) { return DecodeCommand(b) }, Want: fullCommand},
		codectest.Case{Name: "least", Bytes: inFormat(OldestFormat, AppendCommand(nil, &Command{Kind: Cancel})), Decode: func(b []byte) (any, error) { return DecodeCommand(b) }, Want: Command{Kind: Cancel}})
	for name, r := range goldenResults() {
		results = append(results, codectest.Case{Name: name, Bytes: inFormat(OldestFormat, AppendResult(nil, &r)), Want: r, Decode: func(b []byte) (any, error) { return DecodeResult(b) }})
	}
	share := Result{Code: pb.ErrorCode_OK, Lock: Lock{ID: "L", Owner: "A", Version: 7, Floor: 5}}
	results = append(results, codectest.Case{Name: "share", Bytes: inFormat(Shares, AppendResult(nil, &share)), Want: share, Decode: func(b []byte) (any, error) { return DecodeResult(b) }})
	codectest.CompareGolden(t, "testdata/entries.hex", entries, *rewriteCodec)
	codectest.CompareGolden(t, "testdata/commands.hex", commands, *rewriteCodec)
	codectest.CompareGolden(t, "testdata/results.hex", results, *rewriteCodec)
}

// What no build writes is malformed; what a newer one may write is unknown, so
// that a member stops and says why instead of diverging.
func TestDecodersRefuse(t *testing.T) {
	entries := func(b []byte) error { _, err := DecodeEntry(b); return err }
	commands := func(b []byte) error { _, err := DecodeCommand(b); return err }
	results := func(b []byte) error { _, err := DecodeResult(b); return err }
	inCommand := func(b ...byte) []byte { return append([]byte{1, 0x08, 1}, b...) }
	for _, c := range []struct {
		name   string
		decode func([]byte) error
		bytes  []byte
		want   error
	}{
		{"no bytes", entries, nil, codec.ErrMalformed},
		{"format 0", entries, []byte{0}, codec.ErrMalformed},
		{"format 6", entries, []byte{6}, codec.ErrUnknownFormat},
		{"format 6 of a command", commands, []byte{6, 0xff}, codec.ErrUnknownFormat},
		{"format 6 of a result", results, []byte{6}, codec.ErrUnknownFormat},
		{"field 9 of an entry of format 1", entries, []byte{1, 0x48, 1}, codec.ErrUnknownFormat},
		{"field 10 of an entry", entries, []byte{2, 0x50, 1}, codec.ErrUnknownFormat},
		{"field 9 of a result", results, []byte{1, 0x48, 1}, codec.ErrUnknownFormat},
		{"field 10 of a lock", results, []byte{1, 0x42, 2, 0x50, 1}, codec.ErrUnknownFormat},
		{"field 14 of a command", commands, inCommand(0x70, 1), codec.ErrUnknownFormat},
		{"an asker in format 3", commands, []byte{3, 0x08, 1, 0x98, 1, 1}, codec.ErrUnknownFormat},
		{"a quota in format 2", commands, []byte{2, 0x08, 1, 0x80, 1, 1}, codec.ErrUnknownFormat},
		{"field 3 of a pair", commands, inCommand(0x6a, 2, 0x18, 1), codec.ErrUnknownFormat},
		{"kind 9", commands, []byte{1, 0x08, 9}, codec.ErrUnknownFormat},
		{"kind 9 in an entry", entries, []byte{1, 0x42, 2, 0x08, 9}, codec.ErrUnknownFormat},
		{"kind above a byte", commands, []byte{1, 0x08, 0x81, 0x02}, codec.ErrUnknownFormat},
		{"no kind", commands, []byte{1}, codec.ErrMalformed},
		{"empty command in an entry", entries, []byte{1, 0x42, 0}, codec.ErrMalformed},
		{"wrong wire type: text as number", commands, inCommand(0x28, 1), codec.ErrMalformed},
		{"wrong wire type: number as text", entries, []byte{1, 0x0a, 1, 1}, codec.ErrMalformed},
		{"wrong wire type: fixed", entries, []byte{1, 0x09, 1, 0, 0, 0, 0, 0, 0, 0}, codec.ErrMalformed},
		{"wrong wire type: group", entries, []byte{1, 0x0b, 0x0c}, codec.ErrMalformed},
		{"field 0", entries, []byte{1, 0x00, 1}, codec.ErrMalformed},
		{"tag alone", entries, []byte{1, 0x08}, codec.ErrMalformed},
		{"varint without end", entries, []byte{1, 0x08, 0x80}, codec.ErrMalformed},
		{"varint too long", entries, []byte{1, 0x08, 0x81, 0x00}, codec.ErrMalformed},
		{"varint above 64 bits", entries, append([]byte{1, 0x10}, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f), codec.ErrMalformed},
		{"stamp below 0", entries, protowire.AppendVarint([]byte{1, 0x08}, 1<<63), codec.ErrMalformed},
		{"arrival below 0", entries, []byte{1, 0x08, 5, 0x42, 4, 0x08, 1, 0x60, 6}, codec.ErrMalformed},
		{"arrival on the wire", commands, inCommand(0x60, 1), codec.ErrMalformed},
		{"end below 0", results, append([]byte{1, 0x42, 11}, protowire.AppendVarint([]byte{0x28}, 1<<63)...), codec.ErrMalformed},
		{"attempt above 32 bits", commands, inCommand(protowire.AppendVarint([]byte{0x18}, 1<<31)...), codec.ErrMalformed},
		{"priority above 32 bits", commands, inCommand(protowire.AppendVarint([]byte{0x20}, 1<<32)...), codec.ErrMalformed},
		{"wait 2", commands, inCommand(0x10, 2), codec.ErrMalformed},
		{"zero written out", entries, []byte{1, 0x08, 0}, codec.ErrMalformed},
		{"empty text written out", commands, inCommand(0x2a, 0), codec.ErrMalformed},
		{"out of order", entries, []byte{1, 0x10, 1, 0x08, 1}, codec.ErrMalformed},
		{"twice", entries, []byte{1, 0x08, 1, 0x08, 1}, codec.ErrMalformed},
		{"text longer than the rest", commands, inCommand(0x2a, 2, 'x'), codec.ErrMalformed},
		{"text of a length near 2^64", commands, inCommand(protowire.AppendVarint([]byte{0x2a}, math.MaxUint64)...), codec.ErrMalformed},
		{"bytes behind the end", commands, inCommand(0x2a, 1, 'x', 0x80), codec.ErrMalformed},
		{"empty lock written out", results, []byte{1, 0x42, 0}, codec.ErrMalformed},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := c.decode(c.bytes)
			if !errors.Is(err, c.want) {
				t.Fatalf("got %v, want %v", err, c.want)
			}
			if c.want == codec.ErrUnknownFormat && !strings.Contains(err.Error(), "format 5") {
				t.Errorf("does not say what this build knows: %v", err)
			}
		})
	}
}

// Every prefix of an entry is refused, or is an entry of its own with fewer
// commands; never taken for the whole.
func TestTruncatedEntry(t *testing.T) {
	e := goldenEntries()["batch"]
	whole := AppendEntry(nil, &e)
	for n := range whole {
		got, err := DecodeEntry(whole[:n])
		if err == nil && len(got.Commands) == len(e.Commands) {
			t.Errorf("%d of %d bytes pass for the whole", n, len(whole))
		}
		if err == nil && !bytes.Equal(AppendEntry(nil, &got), whole[:n]) {
			t.Errorf("%d bytes read as other bytes", n)
		}
	}
}

// Arrivals that no leader writes are moved to the nearest that one does, so that
// no entry can be written that stops a member.
func TestArrivalIsClamped(t *testing.T) {
	for _, c := range []struct{ stamp, arrival, want Time }{
		{10, 10, 10}, {10, 0, 0}, {10, -5, 0}, {10, 11, 10}, {10, Never, 10}, {-5, 3, 0}, {Never, 7, 7},
	} {
		e := Entry{Format: NewestFormat, Stamp: c.stamp, Commands: []Command{{Kind: Renew, Arrival: c.arrival}}}
		got, err := DecodeEntry(AppendEntry(nil, &e))
		if err != nil || got.Commands[0].Arrival != c.want || got.Stamp != max(c.stamp, 0) {
			t.Errorf("%+v: stamp %d, arrival %d, %v", c, got.Stamp, got.Commands[0].Arrival, err)
		}
	}
}

// The length of a command may take more than the byte that is kept free for it.
func TestLongCommands(t *testing.T) {
	for n := range 300 {
		e := Entry{Format: NewestFormat, Commands: []Command{{Kind: Release, Lock: strings.Repeat("x", n)}, {Kind: Renew}}}
		if got, err := DecodeEntry(AppendEntry([]byte("kept")[:4], &e)[4:]); err != nil || !reflect.DeepEqual(got, e) {
			t.Fatalf("%d: %v", n, err)
		}
	}
	big := Entry{Format: NewestFormat, Commands: []Command{{Kind: Release, Lock: strings.Repeat("x", 70_000)}}}
	if got, err := DecodeEntry(AppendEntry(nil, &big)); err != nil || !reflect.DeepEqual(got, big) {
		t.Fatal(err)
	}
}

// One lock id out of a large entry must not keep the entry alive.
func TestDecodedStringsAreCopies(t *testing.T) {
	e := Entry{Format: NewestFormat}
	for i := range 1000 {
		e.Commands = append(e.Commands, Command{
			Kind: Acquire, Lock: fmt.Sprintf("lock-%020d", i), Client: "one client", Request: fmt.Sprintf("request-%d", i),
			Metadata: Metadata{{"key", fmt.Sprintf("value %d", i)}},
		})
	}
	raw := AppendEntry(nil, &e)
	got, err := DecodeEntry(raw)
	if err != nil {
		t.Fatal(err)
	}
	clear(raw)
	if !reflect.DeepEqual(got, e) {
		t.Fatal("the entry changed with its bytes")
	}
}

// A few bytes must not make a large allocation, whatever lengths they claim.
func TestSmallInputSmallMemory(t *testing.T) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, raw := range [][]byte{
		protowire.AppendVarint([]byte{1, 0x42}, 1<<40),
		append(bytes.Repeat([]byte{1, 0x42, 0}, 10), 0x42),
		append([]byte{1, 0x08, 1, 0x6a}, 0xff, 0xff, 0xff, 0xff, 0x0f),
	} {
		if _, err := DecodeEntry(raw); err == nil {
			t.Errorf("%x was accepted", raw)
		}
		if _, err := DecodeCommand(raw); err == nil {
			t.Errorf("%x was accepted", raw)
		}
	}
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > 1<<16 {
		t.Errorf("%d bytes allocated", n)
	}
}

func FuzzDecodeCommand(f *testing.F) {
	f.Add(AppendCommand(nil, &fullCommand))
	f.Fuzz(func(t *testing.T, raw []byte) {
		c, err := DecodeCommand(raw)
		if err != nil {
			codectest.RequireKnownError(t, err)
		} else if again := inFormat(Format(raw[0]), AppendCommand(nil, &c)); !bytes.Equal(again, raw) {
			t.Fatalf("%x is written as %x", raw, again)
		}
	})
}

func FuzzDecodeResult(f *testing.F) {
	for _, r := range goldenResults() {
		f.Add(AppendResult(nil, &r))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		r, err := DecodeResult(raw)
		if err != nil {
			codectest.RequireKnownError(t, err)
		} else if again := inFormat(Format(raw[0]), AppendResult(nil, &r)); !bytes.Equal(again, raw) {
			t.Fatalf("%x is written as %x", raw, again)
		}
	})
}

// Whatever a command says, its bytes are accepted and say the same: an entry
// that was written and cannot be read would stop every member for ever.
func TestWhatIsWrittenIsRead(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	number := func() int64 { return int64(rng.Uint64()>>rng.UintN(64)) * (1 - 2*rng.Int64N(2)) }
	text := func() string { return strings.Repeat("\xffé\x00", rng.IntN(50)) }
	for range 3000 {
		e := Entry{
			Format: NewestFormat, Stamp: Time(number() & math.MaxInt64), Wall: number(), First: rng.IntN(2) == 0, Floor: number(),
			Bounds: Bounds{number(), number(), number(), number()},
		}
		for range rng.IntN(5) {
			c := Command{
				Kind: Kind(1 + rng.IntN(8)), Wait: rng.IntN(2) == 0, Attempt: int32(number()), Priority: int32(number()),
				Lock: text(), Client: text(), Request: text(), Version: number(), TTL: Span(number()), Timeout: Span(number()),
				Claim: uint64(number()),
			}
			c.Arrival = e.Stamp - Time(rng.Int64N(int64(min(e.Stamp, math.MaxInt64-1))+1))
			for range rng.IntN(3) {
				c.Metadata = append(c.Metadata, Pair{text(), text()})
			}
			e.Commands = append(e.Commands, c)
		}
		if got, err := DecodeEntry(AppendEntry(nil, &e)); err != nil || !reflect.DeepEqual(got, e) {
			t.Fatalf("%+v: %v", e, err)
		}
	}
}

func benchEntry() Entry {
	e := Entry{Format: NewestFormat, Stamp: 1 << 50, Wall: 1 << 50}
	for i := range 512 {
		e.Commands = append(e.Commands, Command{
			Kind: Acquire, Attempt: 1, Lock: fmt.Sprintf("bench/%019d", i), Client: "client-of-bench1",
			Request: fmt.Sprintf("request-%08d", i), TTL: 30_000_000_000, Arrival: e.Stamp - 100_000,
		})
	}
	return e
}

func BenchmarkAppendEntry(b *testing.B) {
	e := benchEntry()
	buf := AppendEntry(nil, &e)
	b.ReportAllocs()
	for b.Loop() {
		buf = AppendEntry(buf[:0], &e)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/512, "ns/command")
	b.ReportMetric(float64(len(buf))/512, "B/command")
}

func BenchmarkDecodeEntry(b *testing.B) {
	e := benchEntry()
	buf := AppendEntry(nil, &e)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := DecodeEntry(buf); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/512, "ns/command")
}
