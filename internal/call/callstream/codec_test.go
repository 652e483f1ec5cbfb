package callstream

import (
	"bytes"
	"encoding/hex"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/pb"
)

// These bytes are the wire. They never change.
var (
	goldenRequests = map[string]Request{
		"01 04 0e 0261 0262 0272 06 0a 01 0c 01 04 08 04 026b 0276 026c 00": {
			Kind: Acquire, tag: 2, Within: 7, LockID: "a", ClientID: "b", RequestID: "r", Attempt: 3, TTL: 5, Wait: true,
			WaitTimeout: 6, Priority: -1, Weight: 2, Limit: 4, Metadata: map[string]string{"k": "v", "l": ""},
		},
		"02 fe1f 00 0261 0262 12":          {Kind: Release, tag: 2047, LockID: "a", ClientID: "b", Version: 9},
		"03 02 00 0261 0262 12 80a8d6b907": {Kind: Renew, tag: 1, LockID: "a", ClientID: "b", Version: 9, TTL: time.Second},
		"04 06":                            {Kind: cancel, tag: 3},
		// Version 1.
		"0a fe7f 0e 0261 0262 0272 03": {Kind: Withdraw, tag: 8191, Within: 7, LockID: "a", ClientID: "b", RequestID: "r", Asker: 1<<64 - 2},
		// Version 3.
		"0d 02 00 0261 0262 12": {Kind: Release, tag: 1, LockID: "a", ClientID: "b", Version: 9, Early: true, wantsQueued: true},
	}
	held          = &pb.ErrorDetail{Code: 101, Message: "m", Details: map[string]string{"k": "v"}}
	goldenReplies = map[string]Reply{
		"05 04 12 10 06 08 02 026b 0276": {
			Kind: Granted, tag: 2, Version: 9, Floor: 8, AcquiredAt: 3, Remaining: 4, Metadata: map[string]string{"k": "v"},
		},
		"06 02 01":                        {Kind: Released, tag: 1, Promoted: true},
		"07 00 ca01 026d 02 026b 0276 00": {Kind: Refused, Error: held},
		"07 00 ca01 026d 02 026b 0276 01 02 04 000000000000f83f 000000000000d03f": {
			Kind: Refused, Error: held,
			Advice: &pb.BackoffAdvice{InitialBackoff: durationpb.New(1), MaxBackoff: durationpb.New(2), Multiplier: 1.5, JitterFactor: 0.25},
		},
		"08 00 ca01 026d 02 026b 0276": {Kind: Failed, Error: held},
		"09 0a":                        {Kind: Declined, tag: 5},
		// Version 1.
		"0b 02": {Kind: Withdrawn, tag: 1},
		"0c 04": {Kind: queued, tag: 2},
	}
)

func unhex(tb testing.TB, text string) []byte {
	tb.Helper()
	b, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	if err != nil {
		tb.Fatal(err)
	}
	return b
}

func TestGoldenItems(t *testing.T) {
	checkGolden(t, goldenRequests, appendRequest, (*decoder).request)
	checkGolden(t, goldenReplies, appendReply, (*decoder).reply)
}

// Version 2 adds the member's load to its messages.
func TestGoldenGreeting(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		l.overloaded.Store(true)
		const start = "1207636c7573746572 1a066c6561646572 2801 3803"
		for _, want := range []string{start + "4001 4801", start + "4001 4801", start + "4002 4801"} {
			wire, err := pb.NewCallsClient(l.conn).Open(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			greeting, err := wire.Recv()
			if got, _ := proto.Marshal(greeting); err != nil || !bytes.Equal(got, unhex(t, want)) {
				t.Errorf("the greeting is %x, %v; want %s", got, err, want)
			}
			// Only now does the stream count as a client.
			if err := wire.Send(&pb.Requests{Items: appendRequest(nil, &Request{Kind: Acquire, LockID: "a"}), Number: 1}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
	})
}

func checkGolden[T any](t *testing.T, golden map[string]T, write func([]byte, *T) []byte, read func(*decoder) T) {
	for text, item := range golden {
		want := unhex(t, text)
		if got := write(nil, &item); !bytes.Equal(got, want) {
			t.Errorf("%+v is written as %x, want %s", item, got, text)
		}
		d := decoder{rest: want}
		if got := read(&d); d.err != nil || len(d.rest) > 0 || !bytes.Equal(write(nil, &got), want) {
			t.Errorf("%s is read as %+v, %v", text, got, d.err)
		}
		for n := range want {
			d := decoder{rest: want[:n]}
			if read(&d); d.err == nil {
				t.Errorf("the first %d bytes of %s are accepted", n, text)
			}
		}
	}
}

// FuzzItems reads any bytes. What is accepted must stay the same when it is written and read again.
func FuzzItems(f *testing.F) {
	for text := range goldenRequests {
		f.Add(unhex(f, text))
	}
	for text := range goldenReplies {
		f.Add(unhex(f, text))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		checkStable(t, b, appendRequest, (*decoder).request)
		checkStable(t, b, appendReply, (*decoder).reply)
	})
}

func checkStable[T any](t *testing.T, b []byte, write func([]byte, *T) []byte, read func(*decoder) T) {
	for d := (decoder{rest: b}); len(d.rest) > 0; {
		item := read(&d)
		if d.err != nil {
			return
		}
		written := write(nil, &item)
		again := decoder{rest: written}
		if got := read(&again); again.err != nil || len(again.rest) > 0 || !bytes.Equal(write(nil, &got), written) {
			t.Fatalf("%+v comes back as %+v, %v", item, got, again.err)
		}
	}
}
