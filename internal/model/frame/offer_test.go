package frame

import (
	"encoding/hex"
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/model/codec"
)

func sampleOffer() Offer {
	return Offer{Size: 300, Message: &raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(5)),
		Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
			Index: new(uint64(77)), Term: new(uint64(4)), ConfState: &raftpb.ConfState{Voters: []uint64{1, 2}},
		}},
	}}
}

// TestGoldenOffer pins what members say to each other about a snapshot.
func TestGoldenOffer(t *testing.T) {
	o := sampleOffer()
	b, err := o.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if got, want := hex.EncodeToString(b), "08ac02121608071002180120054a0c120a0a0408010802104d1804"; got != want {
		t.Errorf("an offer is %s, want %s", got, want)
	}
	back, err := DecodeOffer(b)
	if err != nil || back.Size != 300 || back.Check(1, 2) != nil || back.Message.GetSnapshot().GetMetadata().GetIndex() != 77 {
		t.Errorf("read back as %+v, %v", back, err)
	}
	for want, a := range map[string]Answer{"": {}, "0801": {Done: true}, "12026e6f": {Refusal: "no"}} {
		if got := hex.EncodeToString(a.Encode()); got != want {
			t.Errorf("%+v is %s, want %s", a, got, want)
		}
		if back, err := DecodeAnswer(a.Encode()); err != nil || back != a {
			t.Errorf("%+v is read back as %+v, %v", a, back, err)
		}
	}
}

func TestOffersThatAreRefused(t *testing.T) {
	for what, spoil := range map[string]func(*Offer){
		"of another":     func(o *Offer) { o.Message.From = new(uint64(3)) },
		"to another":     func(o *Offer) { o.Message.To = new(uint64(3)) },
		"another type":   func(o *Offer) { o.Message.Type = raftpb.MsgApp.Enum() },
		"no term":        func(o *Offer) { o.Message.Term = nil },
		"no snapshot":    func(o *Offer) { o.Message.Snapshot = nil },
		"first state":    func(o *Offer) { o.Message.Snapshot.Metadata.Index = new(uint64(1)) },
		"a later term":   func(o *Offer) { o.Message.Snapshot.Metadata.Term = new(uint64(6)) },
		"nothing":        func(o *Offer) { o.Size = 0 },
		"entries":        func(o *Offer) { o.Message.Entries = []*raftpb.Entry{{}} },
		"with responses": func(o *Offer) { o.Message.Responses = []*raftpb.Message{{}} },
	} {
		o := sampleOffer()
		spoil(&o)
		if err := o.Check(1, 2); !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// FuzzOffer: nothing that a peer says of a snapshot panics.
func FuzzOffer(f *testing.F) {
	o := sampleOffer()
	b, _ := o.Encode()
	f.Add(b)
	f.Add((&Answer{Done: true, Refusal: "why"}).Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if o, err := DecodeOffer(b); err == nil {
			_ = o.Check(1, 2)
			written, err := o.Encode()
			if err != nil {
				t.Fatalf("%+v was read and cannot be written: %v", o, err)
			}
			if back, err := DecodeOffer(written); err != nil || back.Size != o.Size || !proto.Equal(back.Message, o.Message) {
				t.Fatalf("%+v comes back as %+v, %v", o, back, err)
			}
		}
		if a, err := DecodeAnswer(b); err == nil {
			if back, err := DecodeAnswer(a.Encode()); err != nil || back != a {
				t.Fatalf("%+v comes back as %+v, %v", a, back, err)
			}
		}
	})
}
