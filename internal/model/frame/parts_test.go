package frame

import (
	"bytes"
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/codec"
)

// A part of a few bytes takes hundreds when it is decoded. One frame could take gigabytes.
func TestFrameOfTooManyPartsIsRefused(t *testing.T) {
	const many = 1 << 19
	entries, responses := bytes.Repeat([]byte{7<<3 | 2, 0}, many), bytes.Repeat([]byte{14<<3 | 2, 0}, many)
	for name, b := range map[string][]byte{
		"messages":  bytes.Repeat([]byte{1<<3 | 2, 0}, many),
		"forwards":  bytes.Repeat([]byte{2<<3 | 2, 2, 1 << 3, byte(Read)}, many/8),
		"entries":   codec.PutBytes(nil, 1, entries),
		"responses": codec.PutBytes(nil, 1, codec.PutBytes(nil, 14, responses)),
	} {
		if _, err := Decode(b); !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := DecodeOffer(codec.PutBytes(nil, 2, responses)); !errors.Is(err, codec.ErrMalformed) {
		t.Errorf("an offer: %v", err)
	}
}

// Members cut their frames at 2 MiB.
func TestFullestFramesOfAMemberAreTaken(t *testing.T) {
	var messages, forwards Frame
	smallest := &raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(1))}
	for range 300_000 {
		messages.Messages = append(messages.Messages, smallest)
	}
	forwards.Forwards = make([]Forward, 20_000)
	for i := range forwards.Forwards {
		forwards.Forwards[i].Kind = Read
	}
	for _, queue := range []*Frame{&messages, &forwards} {
		f := queue.Cut(2 << 20)
		b, err := f.Encode()
		if err == nil {
			_, err = Decode(b)
		}
		if err != nil || queue.Empty() {
			t.Errorf("%d messages and %d forwards: %v", len(f.Messages), len(f.Forwards), err)
		}
	}
}
