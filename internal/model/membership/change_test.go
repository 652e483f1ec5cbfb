package membership

import (
	"bytes"
	"errors"
	"flag"
	"math"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/codec/codectest"
)

func goldenChanges() map[string]Change {
	return map[string]Change{
		"add":     {Kind: Add, Name: "n4", Address: "10.0.0.4:7101"},
		"remove":  {Kind: Remove, Name: "n2", Since: 7, Node: 9},
		"vacant":  {Kind: Remove, Name: "n2", Since: 7},
		"replace": {Kind: Replace, Name: "n2", Since: 7, Node: 9},
		"bind":    {Kind: Bind, Name: "n4", Since: 300, Node: math.MaxUint64 >> 1},
		"promote": {Kind: Promote, Name: "ä", Since: 300, Node: 1},
		"demote":  {Kind: Demote, Name: "n2", Since: 7, Node: 9},
	}
}

func TestGoldenChanges(t *testing.T) {
	var cases []codectest.Case
	for name, c := range goldenChanges() {
		cases = append(cases, codectest.Case{Name: name, Bytes: c.Encode(), Want: c, Decode: func(b []byte) (any, error) { return DecodeChange(b) }})
	}
	codectest.CompareGolden(t, "testdata/changes.hex", cases, *rewriteCodec)
}

func TestDecodeChangeRefuses(t *testing.T) {
	for name, c := range map[string]struct {
		bytes []byte
		want  error
	}{
		"no bytes":            {nil, codec.ErrMalformed},
		"format 2":            {[]byte{2}, codec.ErrUnknownFormat},
		"no kind":             {[]byte{1, 0x12, 1, 'n'}, codec.ErrMalformed},
		"no name":             {[]byte{1, 0x08, 1}, codec.ErrMalformed},
		"kind 7":              {[]byte{1, 0x08, 7, 0x12, 1, 'n'}, codec.ErrUnknownFormat},
		"kind above a byte":   {[]byte{1, 0x08, 0x81, 0x02, 0x12, 1, 'n'}, codec.ErrUnknownFormat},
		"field 6":             {[]byte{1, 0x08, 1, 0x12, 1, 'n', 0x30, 1}, codec.ErrUnknownFormat},
		"zero written out":    {[]byte{1, 0x08, 1, 0x12, 1, 'n', 0x18, 0}, codec.ErrMalformed},
		"out of order":        {[]byte{1, 0x12, 1, 'n', 0x08, 1}, codec.ErrMalformed},
		"cut off in the name": {[]byte{1, 0x08, 1, 0x12, 2, 'n'}, codec.ErrMalformed},
	} {
		if _, err := DecodeChange(c.bytes); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

func FuzzDecodeChange(f *testing.F) {
	for _, c := range goldenChanges() {
		f.Add(c.Encode())
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		c, err := DecodeChange(raw)
		if err != nil {
			codectest.RequireKnownError(t, err)
			return
		}
		if again := c.Encode(); !bytes.Equal(again, raw) {
			t.Fatalf("%x is written as %x", raw, again)
		}
		// Whatever can stand in the log can be applied, or ignored.
		for _, was := range []*Roster{{}, threeMembers()} {
			next, err := was.Apply(&c, 1000)
			if err == nil && next.Voters() == 0 && was.Voters() > 0 {
				t.Fatalf("%+v leaves nobody who votes", c)
			}
		}
	})
}

// FuzzChangeIn: an entry that is taken for a change means to raft what it says.
func FuzzChangeIn(f *testing.F) {
	for _, c := range goldenChanges() {
		b, err := proto.Marshal(c.ConfChange())
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		c, cc, err := ChangeIn(&raftpb.Entry{Type: raftpb.EntryConfChangeV2.Enum(), Data: raw})
		if err != nil {
			if errors.Is(err, codec.ErrMalformed) == errors.Is(err, codec.ErrUnknownFormat) {
				t.Fatalf("neither malformed nor unknown: %v", err)
			}
			return
		}
		if again := c.ConfChange(); !proto.Equal(again, cc) {
			t.Fatalf("{%v} is written as {%v}", cc, again)
		}
	})
}

// What an entry says of raft's configuration must be what its change means:
// otherwise members could differ in the one and agree in the other.
func TestChangeInRefuses(t *testing.T) {
	c := goldenChanges()["bind"]
	for name, spoil := range map[string]func(cc *raftpb.ConfChangeV2){
		"another node":      func(cc *raftpb.ConfChangeV2) { cc.Changes[0].NodeId = new(uint64(5)) },
		"another kind":      func(cc *raftpb.ConfChangeV2) { cc.Changes[0].Type = raftpb.ConfChangeAddNode.Enum() },
		"no change":         func(cc *raftpb.ConfChangeV2) { cc.Changes = nil },
		"one more":          func(cc *raftpb.ConfChangeV2) { cc.Changes = append(cc.Changes, cc.Changes[0]) },
		"another context":   func(cc *raftpb.ConfChangeV2) { cc.Context = (&Change{Kind: Add, Name: "x"}).Encode() },
		"a joint one":       func(cc *raftpb.ConfChangeV2) { cc.Transition = raftpb.ConfChangeTransitionJointExplicit.Enum() },
		"a context cut off": func(cc *raftpb.ConfChangeV2) { cc.Context = cc.Context[:3] },
	} {
		cc := c.ConfChange()
		spoil(cc)
		b, err := proto.Marshal(cc)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := ChangeIn(&raftpb.Entry{Data: b}); !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
	b, err := proto.Marshal(c.ConfChange())
	if err != nil {
		t.Fatal(err)
	}
	if got, _, err := ChangeIn(&raftpb.Entry{Data: b}); err != nil || got != c {
		t.Errorf("%+v, %v", got, err)
	}
	newer := c.ConfChange()
	newer.Context[0] = 2
	if b, err = proto.Marshal(newer); err != nil {
		t.Fatal(err)
	}
	if _, _, err := ChangeIn(&raftpb.Entry{Data: b}); !errors.Is(err, codec.ErrUnknownFormat) || !strings.Contains(err.Error(), "format 2") {
		t.Errorf("of a newer format: %v", err)
	}
}

var rewriteCodec = flag.Bool("rewrite-codec", false, "write the golden bytes anew")
