package frame

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/pb"
)

var rewriteFrames = flag.Bool("rewrite-frames", false, "write testdata/frames.txt anew")

// sampleFrames are one frame of every kind, each with every field set.
func sampleFrames() map[string]Frame {
	view := command.Lock{
		ID: "lock", Owner: "owner", Request: "req", Version: 7, End: 8, Acquired: 9, Modified: 10, Waiters: 11,
		Metadata: command.Metadata{{Key: "k", Value: "v"}},
	}
	full := command.Result{Code: pb.ErrorCode_LOCK_HELD, Queued: true, Promoted: true, Waiter: 1, Claim: 2, Position: 3, Limit: 4, Lock: view}
	cmd := command.Command{
		Kind: command.Acquire, Wait: true, Attempt: 2, Priority: -3, Lock: "lock", Client: "client", Request: "req",
		Version: 4, TTL: 5, Timeout: 6, Claim: 7, Metadata: command.Metadata{{Key: "a", Value: "b"}}, // the leader sets the arrival
	}
	one := func(m Forward) Frame { return Frame{Forwards: []Forward{m}} }
	return map[string]Frame{
		"raft": {Messages: []*raftpb.Message{{
			Type: raftpb.MsgApp.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(3)),
			LogTerm: new(uint64(3)), Index: new(uint64(4)), Commit: new(uint64(4)),
			Entries: []*raftpb.Entry{{Term: new(uint64(3)), Index: new(uint64(5)), Data: []byte("data")}},
		}}},
		"call":   one(Forward{Kind: Call, ID: 1, Cmd: cmd}),
		"read":   one(Forward{Kind: Read, ID: 2}),
		"change": one(Forward{Kind: Change, ID: 8, Change: &membership.Request{Change: membership.Change{Kind: membership.Remove, Name: "n2", Since: 3}}}),
		"lead":   one(Forward{Kind: Change, ID: 9, Change: &membership.Request{Transfer: "n2"}}),
		"term":   one(Forward{Kind: Change, ID: 10, Term: 7, Change: &membership.Request{Transfer: "n2"}}),
		"leave":  one(Forward{Kind: Leave, ID: 3, How: Disconnected}),
		"queued": one(Forward{Kind: Queued, ID: 4}),
		"result": one(Forward{Kind: Result, ID: 5, Result: full, Remaining: 6, Timed: true}),
		"index":  one(Forward{Kind: Index, ID: 6, Index: 7, Now: 8}),
		"failed": one(Forward{Kind: Failed, ID: 7, Failure: &failure.Failure{
			Code: pb.ErrorCode_NO_LEADER, Message: "text", Details: map[string]string{"b": "2", "a": "1"}, Again: true, Interrupted: true,
		}}),
	}
}

// What members say to each other is a contract between versions.
func TestGoldenFrames(t *testing.T) {
	samples := sampleFrames()
	var got strings.Builder
	for _, name := range membership.Names(samples) {
		f := samples[name]
		b, err := f.Encode()
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&got, "%s %s\n", name, hex.EncodeToString(b))
	}
	path := filepath.Join("testdata", "frames.txt")
	if *rewriteFrames {
		if err := os.WriteFile(path, []byte(got.String()), 0o666); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got.String() != string(want) {
		t.Errorf("frames have changed:\n%s\nwant:\n%s", got.String(), want)
	}
}

func TestFrameRoundTrip(t *testing.T) {
	for name, f := range sampleFrames() {
		b, err := f.Encode()
		if err != nil {
			t.Fatal(err)
		}
		back, err := Decode(b)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if !reflect.DeepEqual(f.Forwards, back.Forwards) {
			t.Errorf("%s: %+v came back as %+v", name, f.Forwards, back.Forwards)
		}
		for i := range f.Messages {
			if !proto.Equal(f.Messages[i], back.Messages[i]) {
				t.Errorf("%s: %v came back as %v", name, f.Messages[i], back.Messages[i])
			}
		}
	}
}

func TestFrameOfANewerVersionIsRefused(t *testing.T) {
	for name, f := range sampleFrames() {
		b, err := f.Encode()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Decode(codec.PutUint(b, 9, 1)); !errors.Is(err, codec.ErrUnknownFormat) {
			t.Errorf("%s with a field that is not known: %v", name, err)
		}
	}
	unknown := Frame{Forwards: []Forward{{Kind: 99, ID: 1}}}
	b, _ := unknown.Encode()
	if _, err := Decode(b); !errors.Is(err, codec.ErrUnknownFormat) {
		t.Errorf("a kind that is not known: %v", err)
	}
}

func TestCutKeepsFramesSmall(t *testing.T) {
	var f Frame
	for range 10 {
		f.Messages = append(f.Messages, &raftpb.Message{
			Type: raftpb.MsgApp.Enum(), Entries: []*raftpb.Entry{{Data: make([]byte, 1<<20)}},
		})
	}
	f.Forwards = make([]Forward, 100)
	frames, messages, forwards := 0, 0, 0
	for ; !f.Empty(); frames++ {
		front := f.Cut(2 << 20)
		messages, forwards = messages+len(front.Messages), forwards+len(front.Forwards)
		if b, err := front.Encode(); err != nil || len(b) > 2<<20+2<<20 || len(b) > 16<<20 {
			t.Errorf("a frame of %d bytes, %v", len(b), err)
		}
	}
	if messages != 10 || forwards != 100 || frames < 4 {
		t.Errorf("%d messages and %d forwards in %d frames", messages, forwards, frames)
	}
}

func TestCheckMessage(t *testing.T) {
	ok := func() *raftpb.Message {
		return &raftpb.Message{
			Type: raftpb.MsgApp.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(3)),
			LogTerm: new(uint64(2)), Index: new(uint64(4)),
			Entries: []*raftpb.Entry{{Term: new(uint64(3)), Index: new(uint64(5))}, {Term: new(uint64(3)), Index: new(uint64(6))}},
		}
	}
	if err := CheckMessage(ok(), 1, 2); err != nil {
		t.Fatal(err)
	}
	for name, spoil := range map[string]func(m *raftpb.Message){
		"of another sender":           func(m *raftpb.Message) { m.From = new(uint64(7)) },
		"for another member":          func(m *raftpb.Message) { m.To = new(uint64(7)) },
		"a proposal":                  func(m *raftpb.Message) { m.Type = raftpb.MsgProp.Enum() },
		"a local message":             func(m *raftpb.Message) { m.Type = raftpb.MsgHup.Enum() },
		"a disk's answer":             func(m *raftpb.Message) { m.Type = raftpb.MsgStorageAppendResp.Enum() },
		"a read":                      func(m *raftpb.Message) { m.Type = raftpb.MsgReadIndex.Enum() },
		"an order to transfer":        func(m *raftpb.Message) { m.Type = raftpb.MsgTransferLeader.Enum() },
		"a gap":                       func(m *raftpb.Message) { m.Entries[1].Index = new(uint64(8)) },
		"a falling term":              func(m *raftpb.Message) { m.Entries[1].Term = new(uint64(1)) },
		"an entry of a later term":    func(m *raftpb.Message) { m.Entries[1].Term = new(uint64(9)) },
		"a vote with entries":         func(m *raftpb.Message) { m.Type = raftpb.MsgVote.Enum() },
		"a heartbeat with a bad mark": func(m *raftpb.Message) { m.Type, m.Entries, m.Context = raftpb.MsgHeartbeat.Enum(), nil, []byte{1} },
		"an answer with a bad mark": func(m *raftpb.Message) {
			m.Type, m.Entries, m.Context = raftpb.MsgHeartbeatResp.Enum(), nil, []byte{1, 2, 3}
		},
		"a snapshot within an append": func(m *raftpb.Message) {
			m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(3))}}
		},
		"a snapshot where none is due": func(m *raftpb.Message) { m.Type = raftpb.MsgSnap.Enum() },
	} {
		m := ok()
		spoil(m)
		if err := CheckMessage(m, 1, 2); !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzDecodeFrame(f *testing.F) {
	for _, sample := range sampleFrames() {
		b, err := sample.Encode()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := Decode(b)
		if err != nil {
			if !errors.Is(err, codec.ErrMalformed) && !errors.Is(err, codec.ErrUnknownFormat) {
				t.Errorf("an error of no kind: %v", err)
			}
			return
		}
		for _, m := range got.Messages {
			_ = CheckMessage(m, 1, 2)
		}
		again, err := got.Encode()
		if err != nil {
			t.Fatal(err)
		}
		back, err := Decode(again)
		if err != nil {
			t.Fatalf("what was read cannot be read again: %v", err)
		}
		if third, _ := back.Encode(); !bytes.Equal(again, third) && len(got.Messages) == 0 {
			t.Errorf("%x and %x", again, third)
		}
	})
}

// What a peer answers reached a division in the caller's own goroutine.
func TestAnswerWithImpossibleNumbersIsRefused(t *testing.T) {
	for _, res := range []command.Result{
		{Code: pb.ErrorCode_OK, Queued: true, Position: -1},
		{Code: pb.ErrorCode_OK, Lock: command.Lock{ID: "a", Waiters: -1}},
	} {
		f := Frame{Forwards: []Forward{{Kind: Result, ID: 1, Result: res}}}
		b, err := f.Encode()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Decode(b); err == nil {
			t.Errorf("%+v was let through", res)
		}
	}
}

// A renewal's answer waits for the frame before it. Long names must not make that frame larger.
func TestSizeCountsTheNamesInAnAnswer(t *testing.T) {
	id := strings.Repeat("i", 256)
	m := Forward{Kind: Result, Result: command.Result{Lock: command.Lock{ID: id, Owner: id, Request: id[:128]}}}
	if encoded := len(appendForward(nil, &m)); m.Size() < encoded {
		t.Errorf("an answer of %d bytes counts as %d", encoded, m.Size())
	}
}

// After the greatest term, raft campaigns in term 0 and panics. The term is on disk by then, so
// it does so after every restart. raft's log panics when it is asked for the greatest index.
func TestNumbersThatOverflowAreRefused(t *testing.T) {
	greatest := new(uint64(math.MaxUint64))
	for name, m := range map[string]*raftpb.Message{
		"term":   {Type: raftpb.MsgHeartbeat.Enum(), Term: greatest},
		"commit": {Type: raftpb.MsgPreVoteResp.Enum(), Term: new(uint64(3)), Reject: new(true), Commit: greatest},
		"index":  {Type: raftpb.MsgAppResp.Enum(), Term: new(uint64(3)), Index: greatest},
	} {
		m.From, m.To = new(uint64(1)), new(uint64(2))
		if err := CheckMessage(m, 1, 2); !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("the %s of a message: %v", name, err)
		}
	}
	term, index := sampleOffer(), sampleOffer()
	term.Message.Term, index.Message.Snapshot.Metadata.Index = greatest, greatest
	for name, o := range map[string]Offer{"term": term, "index": index} {
		if err := o.Check(1, 2); !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("the %s of an offer: %v", name, err)
		}
	}
}

// It has the field of Now, which earlier builds of this protocol accept in a result, and ignore.
func TestResultTellsItsWaitInAKnownField(t *testing.T) {
	result := Forward{Kind: Result, ID: 5, Remaining: 6, Timed: true}
	untold := appendForward(nil, &result)
	result.Waited = 3
	told := appendForward(nil, &result)
	if back, err := decodeForward(told); err != nil || !reflect.DeepEqual(back, result) || string(told) != string(untold)+"\x48\x03" {
		t.Errorf("%x came back as %+v, %v", told, back, err)
	}
}
