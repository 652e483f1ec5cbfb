package connmem

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/encoding"
)

// script is a socket from which a test's bytes are read.
type script struct {
	net.Conn
	bytes  bytes.Buffer
	closed bool
}

func (s *script) Read(p []byte) (int, error)  { return s.bytes.Read(p) }
func (s *script) Write(p []byte) (int, error) { return len(p), nil }
func (s *script) Close() error                { s.closed = true; return nil }

// watch returns a connection on which b has arrived, in pieces of a size.
func watch(budget *Budget, caller string, b []byte, piece int) (*script, net.Conn) {
	s := new(script)
	s.bytes.WriteString(http2.ClientPreface)
	s.bytes.Write(b)
	c := budget.Watch(s, s, caller)
	for p := make([]byte, piece); ; {
		if _, err := c.Read(p); err != nil {
			return s, c
		}
	}
}

// calls are n calls, each with a request and a half.
func calls(n int) []byte {
	return written(func(f *http2.Framer) {
		for i := range n {
			id := uint32(2*i + 1)
			_ = f.WriteHeaders(http2.HeadersFrameParam{
				StreamID: id, BlockFragment: []byte{0x83}, EndHeaders: true, PadLength: 7, Priority: http2.PriorityParam{Weight: 1},
			})
			_ = f.WriteDataPadded(id, false, []byte{0, 0, 0, 0, 1, 'a', 0, 0, 0, 0, 2, 'b'}, make([]byte, 9))
		}
	})
}

// The caller who takes most loses connections, although another has the largest one.
func TestLargestCallerLosesConnections(t *testing.T) {
	budget := newBudget(100*callCost, nil)
	busy, _ := watch(budget, "busy", calls(30), 512)
	closed := 0
	var flood []*script
	for range 40 {
		s, _ := watch(budget, "flood", calls(5), 512)
		flood = append(flood, s)
	}
	for _, s := range flood {
		if s.closed {
			closed++
		}
	}
	if busy.closed || closed < 26 || closed > 30 {
		t.Errorf("the busy connection is closed: %v; %d of the flood are closed, want 26 to 30", busy.closed, closed)
	}
}

// What a connection with a busy writer costs does not depend on how its bytes arrive, and ends with it.
func FuzzFrames(f *testing.F) {
	f.Add(calls(3), uint8(0))
	f.Add(calls(3), uint8(9))
	f.Fuzz(func(t *testing.T, b []byte, piece uint8) {
		whole, split := newBudget(1<<60, nil), newBudget(1<<60, nil)
		arrive := func(budget *Budget, piece int) net.Conn {
			s := new(script)
			s.bytes.WriteString(http2.ClientPreface + string(b))
			c := budget.Watch(s, s, "")
			c.(*conn).busy.Store(true) // beside an idle writer, only the last read counts in full
			for p := make([]byte, piece); ; {
				if _, err := c.Read(p); err != nil {
					return c
				}
			}
		}
		arrive(whole, len(b)+len(http2.ClientPreface))
		c := arrive(split, int(piece)+1)
		if got, want := split.used.Load(), whole.used.Load(); got != want || got < 0 {
			t.Errorf("in pieces it costs %d, at once %d", got, want)
		}
		_, _ = c.Write(b)
		if _ = c.Close(); split.used.Load() != 0 || len(split.conns) != 0 {
			t.Errorf("a closed connection costs %d", split.used.Load())
		}
	})
}

// written returns the frames that write makes.
func written(write func(*http2.Framer)) []byte {
	var b bytes.Buffer
	f := http2.NewFramer(&b, nil)
	f.AllowIllegalWrites = true
	write(f)
	return b.Bytes()
}

// open begins a call.
func open(f *http2.Framer, id uint32) {
	_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: id, EndHeaders: true})
}

// gRPC answers these frames, and reads on. Its answers would be missing in the estimate,
// or would seem to end a call that goes on.
func TestFramesOutOfOrderEndTheConnection(t *testing.T) {
	for name, test := range map[string]struct {
		write func(*http2.Framer)
		ends  bool
	}{
		"a stream is opened twice":     {func(f *http2.Framer) { open(f, 1); open(f, 1) }, true},
		"an earlier stream is opened":  {func(f *http2.Framer) { open(f, 3); open(f, 1) }, true},
		"an error on the next stream":  {func(f *http2.Framer) { _ = f.WriteWindowUpdate(1, 0); open(f, 1) }, true},
		"a window for the next stream": {func(f *http2.Framer) { _ = f.WriteWindowUpdate(1, 1); open(f, 1) }, false},
		"a stream is left out":         {func(f *http2.Framer) { open(f, 1); open(f, 5) }, false},
	} {
		s, c := watch(newBudget(maxBudget, nil), "", nil, 512)
		s.bytes.Write(written(test.write))
		if _, err := c.Read(make([]byte, 512)); (err != nil) != test.ends {
			t.Errorf("%s: the read ends with %v", name, err)
		}
	}
}

// cancelled are n calls that are cancelled at once.
func cancelled(n int) []byte {
	return written(func(f *http2.Framer) {
		for i := range uint32(n) {
			open(f, 2*i+1)
			_ = f.WriteRSTStream(2*i+1, http2.ErrCodeCancel)
		}
	})
}

// gRPC does not answer a cancelled call. So a client that gives up its waits may cause no write for long.
func TestCancelledCallsCostNothingWhileTheWriterIsIdle(t *testing.T) {
	if s, _ := watch(newBudget(100*callCost, nil), "", cancelled(1000), 512); s.closed {
		t.Error("the connection is closed")
	}
}

// A short write shows that gRPC's queue is empty. But gRPC may not have looked at all that it has read.
func TestShortWriteKeepsTheCostOfTheLastRead(t *testing.T) {
	budget := newBudget(maxBudget, nil)
	s, c := watch(budget, "", nil, 512)
	s.bytes.Write(cancelled(50))
	p := make([]byte, WriteBuffer)
	ping := written(func(f *http2.Framer) { _ = f.WritePing(true, [8]byte{}) })
	full := written(func(f *http2.Framer) { _ = f.WriteData(1, false, p) })
	for i, want := range []int64{50, 0} {
		_, _ = c.Read(p)
		_, _ = c.Write(ping)
		_, _ = c.Write(full)
		if got := budget.used.Load() / callCost; got != want {
			t.Errorf("after read %d, %d calls are counted, want %d", i+1, got, want)
		}
	}
}

// Maps and buffers do not shrink. An idle connection can keep more than a megabyte in them.
func TestIdleConnectionsCostWhatTheyKeep(t *testing.T) {
	headers := func(frames int) []byte {
		return written(func(f *http2.Framer) {
			_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: 1})
			for i := range frames {
				_ = f.WriteContinuation(1, i == frames-1, bytes.Repeat([]byte{0x83}, 4000))
			}
		})
	}
	for name, test := range map[string]struct {
		sent        []byte
		calls       uint32
		least, most int64
	}{
		"many calls":    {calls(4096), 4096, 400 << 10, 1 << 20},
		"large headers": {headers(16), 1, 500 << 10, 1 << 20},
		"usual headers": {headers(1), 1, 0, 1 << 10},
	} {
		budget := newBudget(maxBudget, nil)
		_, c := watch(budget, "", test.sent, 512)
		for i := range test.calls {
			_, _ = c.Write(written(func(f *http2.Framer) { _ = f.WriteRSTStream(2*i+1, http2.ErrCodeNo) }))
		}
		_, _ = io.ReadAll(c) // the resets are confirmed
		if got := budget.used.Load(); got < test.least || got > test.most {
			t.Errorf("after %s it costs %d, want %d to %d", name, got, test.least, test.most)
		}
	}
}

// A client that compresses its requests can have as many waits as any other.
func TestCompressedRequestsCostTheirRealSize(t *testing.T) {
	var usual []byte
	for i := range 500 {
		usual = fmt.Append(usual, i*i)
	}
	for name, test := range map[string]struct {
		request     []byte
		least, most int64
	}{
		"a usual request": {usual, int64(len(usual)), 3 * callCost},
		"a large request": {make([]byte, 1<<20), 1 << 20, 4 << 20},
	} {
		var zipped bytes.Buffer
		zip := gzip.NewWriter(&zipped)
		_, _ = zip.Write(test.request)
		_ = zip.Close()
		budget := newBudget(maxBudget, nil)
		watch(budget, "", written(func(f *http2.Framer) {
			open(f, 1)
			_ = f.WriteData(1, false, binary.BigEndian.AppendUint32([]byte{1}, uint32(zipped.Len())))
			_ = f.WriteData(1, true, zipped.Bytes())
		}), 100)
		if got := budget.used.Load() - callCost; got < test.least || got > test.most {
			t.Errorf("%s costs %d, want %d to %d", name, got, test.least, test.most)
		}
	}
}

// counted is a compressor whose message is a number of zeros, and then filler. Like zstd, it
// can grow far more than gzip.
type counted struct{ encoding.Compressor }

func init() { encoding.RegisterCompressor(counted{}) }

func (counted) Name() string { return "counted" }

func (counted) Decompress(r io.Reader) (io.Reader, error) {
	var zeros uint32
	err := binary.Read(r, binary.BigEndian, &zeros)
	return bytes.NewReader(make([]byte, zeros)), err
}

func TestRequestsWithACompressorOfTheHost(t *testing.T) {
	packed := func(zeros uint32, filler int) []byte {
		return append(binary.BigEndian.AppendUint32(nil, zeros), make([]byte, filler)...)
	}
	for name, test := range map[string]struct {
		encoding    string
		packed      []byte
		least, most int64
	}{
		"a usual request":      {"counted", packed(900, 500), 900, 2 << 10},
		"a large request":      {"counted", packed(4<<20, 0), 4 << 20, 9 << 20},
		"a broken request":     {"counted", []byte{1}, 4 << 20, 9 << 20},
		"one that gRPC denies": {"unknown", packed(4<<20, 0), 0, 8 << 10},
	} {
		var block bytes.Buffer
		_ = hpack.NewEncoder(&block).WriteField(hpack.HeaderField{Name: "grpc-encoding", Value: test.encoding})
		budget := newBudget(maxBudget, nil)
		watch(budget, "", written(func(f *http2.Framer) {
			_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: block.Bytes(), EndHeaders: true})
			_ = f.WriteData(1, true, append(binary.BigEndian.AppendUint32([]byte{1}, uint32(len(test.packed))), test.packed...))
		}), 100)
		if got := budget.used.Load() - callCost; got < test.least || got > test.most {
			t.Errorf("%s costs %d, want %d to %d", name, got, test.least, test.most)
		}
	}
}

// hooked is a compressor that runs onUnpack, and changes no bytes. Its tests must not be parallel.
type hooked struct{ encoding.Compressor }

var onUnpack func()

func init() { encoding.RegisterCompressor(hooked{}) }

func (hooked) Name() string { return "hooked" }

func (hooked) Decompress(r io.Reader) (io.Reader, error) {
	onUnpack()
	return r, nil
}

// hookedCalls are n calls, each with a request for that compressor.
func hookedCalls(n int) []byte {
	var block bytes.Buffer
	_ = hpack.NewEncoder(&block).WriteField(hpack.HeaderField{Name: "grpc-encoding", Value: "hooked"})
	return written(func(f *http2.Framer) {
		for i := range n {
			id := uint32(2*i + 1)
			_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block.Bytes(), EndHeaders: true})
			_ = f.WriteData(id, true, []byte{1, 0, 0, 0, 1, 'a'})
		}
	})
}

func TestPanicOfACompressorCountsAsABrokenRequest(t *testing.T) {
	onUnpack = func() { panic("bad input") }
	budget := newBudget(maxBudget, nil)
	watch(budget, "", hookedCalls(1), 100)
	if got := budget.used.Load(); got < maxUnpacked {
		t.Errorf("it costs %d, want at least %d", got, maxUnpacked)
	}
}

// The budget has its own mutex while it closes a connection. New connections need that.
func TestSlowCompressorDoesNotBlockTheBudget(t *testing.T) {
	budget, unpacked := newBudget(100*callCost, nil), 0
	var flood sync.WaitGroup
	defer flood.Wait()
	onUnpack = func() {
		if unpacked++; unpacked > 1 {
			return
		}
		done := make(chan struct{})
		flood.Go(func() {
			defer close(done)
			budget.used.Add(budget.limit) // as if by another connection
			budget.makeRoom()
		})
		select {
		case <-done:
		case <-time.After(5 * time.Second):
			t.Error("the budget waits for the compressor")
		}
	}
	s, c := watch(budget, "", nil, 100)
	c.(Conn).CountCalls(90)
	s.bytes.Write(hookedCalls(5))
	_, _ = c.Read(make([]byte, 1<<10))
	if unpacked != 1 {
		t.Errorf("%d requests were unpacked, but the connection was closed during the first", unpacked)
	}
}

// A request may still be unpacked when its call is cancelled.
func TestCancelledCallCostsItsUnpackedRequest(t *testing.T) {
	unpacked := 0
	onUnpack = func() { unpacked++; panic("bad input") }
	budget := newBudget(maxBudget, nil)
	s, c := watch(budget, "", nil, 100)
	s.bytes.Write(hookedCalls(1))
	s.bytes.Write(written(func(f *http2.Framer) {
		_ = f.WriteData(1, true, []byte{1, 0, 0, 0, 1, 'a'})
		_ = f.WriteRSTStream(1, http2.ErrCodeCancel)
	}))
	p := make([]byte, 1<<10)
	_, _ = c.Read(p)
	if got := budget.used.Load(); got < maxUnpacked || unpacked != 1 {
		t.Errorf("it costs %d after %d requests were unpacked, want at least %d after one", got, unpacked, maxUnpacked)
	}
	_, _ = c.Read(p)
	if got := budget.used.Load(); got > callCost {
		t.Errorf("after the next read, it still costs %d", got)
	}
}

// gRPC keeps the padding of frames that nobody takes, although it gives their window back.
func TestPaddingIsCounted(t *testing.T) {
	for _, frames := range []int{770, 5000} {
		budget := newBudget(maxBudget, nil)
		_, c := watch(budget, "", written(func(f *http2.Framer) {
			open(f, 1)
			for range frames {
				_ = f.WriteDataPadded(1, false, []byte{0}, make([]byte, 255))
			}
		}), 512)
		_, _ = c.Write(written(func(f *http2.Framer) { _ = f.WriteWindowUpdate(1, uint32(256*frames)) }))
		if got := budget.used.Load(); got < 190<<10 || got > 300<<10 {
			t.Errorf("%d padded frames cost %d KiB, want 190 to 300", frames, got>>10)
		}
	}
}

// An idle writer has long dealt with these calls when a large answer makes it busy.
// A blocked writer has not.
func TestCallsThatWereCancelledLongAgo(t *testing.T) {
	full := written(func(f *http2.Framer) { _ = f.WriteData(1, false, make([]byte, WriteBuffer)) })
	for _, blocked := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s, c := watch(newBudget(100*callCost, nil), "", nil, 512)
			if blocked {
				_, _ = c.Write(full)
			}
			for batch := range slices.Chunk(cancelled(1000), len(cancelled(20))) {
				s.bytes.Write(batch)
				_, _ = c.Read(make([]byte, WriteBuffer))
				time.Sleep(time.Second)
			}
			if _, _ = c.Write(full); s.closed != blocked {
				t.Errorf("the writer is blocked: %v; the connection is closed: %v", blocked, s.closed)
			}
		})
	}
}

// gRPC starts a goroutine for each call, which keeps the call's headers until it has run.
func TestCallsThatAreCancelledAtOnceAreCounted(t *testing.T) {
	s, c := watch(newBudget(100*callCost, nil), "", nil, 512)
	s.bytes.Write(cancelled(1000))
	if n, err := c.Read(make([]byte, WriteBuffer)); !s.closed || n > 0 || err == nil {
		t.Errorf("the connection is closed: %v; gRPC gets %d bytes and %v", s.closed, n, err)
	}
}

// observed is a socket that notes what a budget has booked when gRPC's bytes arrive.
type observed struct {
	script
	budget *Budget
	used   int64
}

func (o *observed) Write(p []byte) (int, error) {
	o.used = o.budget.used.Load()
	return len(p), nil
}

// A client can also make gRPC reset its calls. Their cost ends only after the write.
func TestCallsThatTheServerResetsAreCounted(t *testing.T) {
	o := &observed{budget: newBudget(maxBudget, nil)}
	o.bytes.WriteString(http2.ClientPreface)
	o.bytes.Write(calls(1))
	c := o.budget.Watch(o, o, "")
	_, _ = c.Read(make([]byte, WriteBuffer))
	_, _ = c.Write(written(func(f *http2.Framer) { _ = f.WriteRSTStream(1, http2.ErrCodeProtocol) }))
	if after := o.budget.used.Load(); o.used < callCost || after >= callCost {
		t.Errorf("the call costs %d during the write, and %d after it", o.used, after)
	}
}

// closer runs a function when its socket is closed.
type closer func()

func (c closer) Close() error { c(); return nil }

// A flood does not pause while the budget closes its connections. Others must not pay for
// what it takes meanwhile.
func TestFloodThatGoesOnClosesNoConnectionOfOthers(t *testing.T) {
	budget := newBudget(100*callCost, nil)
	modest, _ := watch(budget, "modest", calls(1), 512)
	second, secondConn := watch(budget, "flood", nil, 512)
	second.bytes.Write(calls(200))
	var reading sync.WaitGroup
	first := new(script)
	first.bytes.WriteString(http2.ClientPreface + string(calls(200)))
	_, _ = budget.Watch(first, closer(func() {
		reading.Go(func() { _, _ = secondConn.Read(make([]byte, WriteBuffer)) })
		for budget.used.Load() <= budget.limit { // until that read is booked
			runtime.Gosched()
		}
	}), "flood").Read(make([]byte, WriteBuffer))
	if reading.Wait(); modest.closed || !second.closed {
		t.Errorf("the modest connection is closed: %v; the second one of the flood: %v", modest.closed, second.closed)
	}
}

// A reset inside a frame, or inside a block of headers, would break the connection.
func TestResetsAreConfirmedOnlyBetweenFrames(t *testing.T) {
	reset := written(func(f *http2.Framer) { _ = f.WriteRSTStream(1, http2.ErrCodeCancel) })
	next := written(func(f *http2.Framer) {
		_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: 3, BlockFragment: []byte{0x83}, PadLength: 2})
		_ = f.WriteContinuation(3, false, []byte{0x83})
		_ = f.WriteContinuation(3, true, []byte{0x83})
	})
	for cut := 1; cut < len(next); cut++ {
		s, c := watch(newBudget(maxBudget, nil), "", append(calls(1), next[:cut]...), 512)
		_, _ = c.Write(slices.Concat(reset, reset))
		s.bytes.Write(next[cut:])
		got, _ := io.ReadAll(c)
		if want := slices.Concat(next[cut:], reset); !bytes.Equal(got, want) {
			t.Errorf("after %d bytes, gRPC reads %x, want %x", cut, got, want)
		}
	}
}

// gRPC's writer looks at every call for each setting of the window. A few megabytes of settings
// keep it computing for minutes. It writes nothing meanwhile, so its queue would not count.
func TestFloodOfSettingsEndsTheConnection(t *testing.T) {
	settings := func(n int) []byte {
		return written(func(f *http2.Framer) {
			_ = f.WriteSettings(slices.Repeat([]http2.Setting{{ID: http2.SettingInitialWindowSize}}, n)...)
		})
	}
	ack := written(func(f *http2.Framer) { _ = f.WriteSettingsAck() })
	for name, test := range map[string]struct {
		sent, answer []byte
		rounds       int
		ends         bool
	}{
		"one large frame":            {settings(2000), ack, 1, true},
		"many frames at once":        {bytes.Repeat(settings(1), 2000), ack, 1, true},
		"frames without an answer":   {settings(1), settings(1), 2000, true},
		"frames that are answered":   {bytes.Repeat(settings(10), 3), ack, 2000, false},
		"answers that a client owes": {ack, settings(1), 2000, false},
	} {
		s, c := watch(newBudget(maxBudget, nil), "", nil, 512)
		var err error
		for i := 0; i < test.rounds && err == nil; i++ {
			s.bytes.Write(test.sent)
			_, err = io.Copy(io.Discard, c)
			_, _ = c.Write(test.answer)
		}
		if (err != nil) != test.ends {
			t.Errorf("%s: the read ends with %v", name, err)
		}
	}
}

func TestResetCallsCostUntilTheyAreConfirmed(t *testing.T) {
	budget := newBudget(maxBudget, nil)
	_, c := watch(budget, "", calls(1), 512)
	_, _ = c.Write(written(func(f *http2.Framer) { _ = f.WriteRSTStream(1, http2.ErrCodeCancel) }))
	before := budget.used.Load()
	_, _ = io.ReadAll(c)
	if after := budget.used.Load(); before <= keptCost+slotCost || after != slotCost {
		t.Errorf("the call costs %d before its reset is confirmed, and %d after it", before, after)
	}
}

// gRPC drops the data of a call that has ended, but queues updates of the connection's window for it.
func TestDataOfNoCallCostsWhileTheWriterIsBlocked(t *testing.T) {
	full := written(func(f *http2.Framer) { _ = f.WriteData(1, false, make([]byte, WriteBuffer)) })
	data := written(func(f *http2.Framer) { _ = f.WriteData(1, false, make([]byte, 100)) })
	for _, blocked := range []bool{false, true} {
		s, c := watch(newBudget(4*callCost, nil), "", cancelled(1), 512)
		if blocked {
			_, _ = c.Write(full)
		}
		s.bytes.Write(bytes.Repeat(data, 2000))
		if _, _ = io.Copy(io.Discard, c); s.closed != blocked {
			t.Errorf("the writer is blocked: %v; the connection is closed: %v", blocked, s.closed)
		}
	}
}

// gRPC takes 64 KiB of replies from a stream without a window. As 800 small messages, these
// were measured at 240 KiB.
func TestSecondStreamCostsItsSmallReplies(t *testing.T) {
	var block bytes.Buffer
	_ = hpack.NewEncoder(&block).WriteField(hpack.HeaderField{Name: ":path", Value: "/raftlock.Calls/Open"})
	budget := newBudget(maxBudget, nil)
	watch(budget, "", written(func(f *http2.Framer) {
		for _, id := range []uint32{1, 3} {
			_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block.Bytes(), EndHeaders: true})
		}
	}), 512)
	if got := (budget.used.Load() - 2*callCost) >> 10; got < 240 || got >= 2*240 {
		t.Errorf("two streams cost %d KiB, want 240 for the second one", got)
	}
}

// Calls on a stream cost until they end, or until their connection does.
func TestCallsThatGRPCDoesNotSee(t *testing.T) {
	budget, s := newBudget(2*callCost, nil), new(script)
	c := budget.Watch(s, s, "caller")
	for _, n := range []int64{1, 1, -1, 1} {
		if !c.CountCalls(n) || s.closed {
			t.Fatal("there is no room for two calls")
		}
	}
	if c.CountCalls(1) || !s.closed {
		t.Error("there is room for three calls")
	}
	if c.CountCalls(-1); budget.used.Load() != 0 {
		t.Errorf("a closed connection costs %d bytes", budget.used.Load())
	}
}

// With grpc.ReadBufferSize(0), gRPC reads only the head of a frame, and that is less than a reset.
func TestResetsAreConfirmedInSmallReads(t *testing.T) {
	budget := newBudget(maxBudget, nil)
	s, c := watch(budget, "", calls(1), 512)
	reset := written(func(f *http2.Framer) { _ = f.WriteRSTStream(1, http2.ErrCodeCancel) })
	next := written(func(f *http2.Framer) { _ = f.WriteSettingsAck() })
	_, _ = c.Write(reset)
	s.bytes.Write(next)
	got, _ := io.ReadAll(iotest.OneByteReader(c))
	if want := slices.Concat(reset, next); !bytes.Equal(got, want) {
		t.Errorf("gRPC reads %x, want %x", got, want)
	}
	if cost := budget.used.Load(); cost != slotCost {
		t.Errorf("the call still costs %d, want %d", cost, slotCost)
	}
}

// The error for an unknown compressor quotes its name. gRPC then keeps the name and twice as much.
func TestQuotesInErrorsAreCounted(t *testing.T) {
	const size = 60_000
	for _, escaped := range []string{`"`, `\`} {
		var c call
		if c.header("grpc-encoding", string(bytes.Repeat([]byte(escaped), size))); c.cost() < 3*size {
			t.Errorf("%d times %s cost %d", size, escaped, c.cost())
		}
	}
}
