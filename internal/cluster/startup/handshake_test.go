package startup

import (
	"bytes"
	"errors"
	"testing"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/storage"
)

// Builds meet only if they have the same protocol.
func TestBuildsThatMeet(t *testing.T) {
	names := []string{"n1", "n2"}
	mine := Hello{Protocol: frame.Protocol, Entries: int(command.NewestFormat), Identity: storage.Identity{Name: "n1", ClusterName: "c", Incarnation: 1}, Initial: names, Target: "n2"}
	theirs := Hello{Protocol: frame.Protocol, Entries: int(command.NewestFormat) + 1, Identity: storage.Identity{Name: "n2", ClusterName: "c", Incarnation: 2}, Initial: names, Target: "n1"}
	if err := mine.verify(&theirs); err != nil {
		t.Errorf("a newer build: %v", err)
	}
	for _, old := range []func(*Hello){
		func(h *Hello) { h.Protocol = frame.Protocol - 1 },
		func(h *Hello) { h.Protocol = frame.Protocol + 1 },
	} {
		h := theirs
		old(&h)
		if err := mine.verify(&h); !errors.Is(err, ErrRefused) {
			t.Errorf("another protocol: %v", err)
		}
	}
}

func FuzzDecodeHello(f *testing.F) {
	h := Hello{Protocol: 1, Entries: 1, Identity: storage.Identity{Name: "n1", ClusterName: "c", Incarnation: 3, Members: map[string]storage.MemberID{"n1": {NodeID: 1, Incarnation: 2}}}, Target: "n2"}
	b, err := h.Encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		theirs, err := DecodeHello(b)
		if err != nil {
			return
		}
		written, err := theirs.Encode()
		if err != nil {
			t.Fatalf("%+v was read and cannot be written: %v", theirs, err)
		}
		back, err := DecodeHello(written)
		if err != nil && len(written) <= maxHello {
			t.Fatalf("%q was written and cannot be read: %v", written, err)
		}
		if again, _ := back.Encode(); err == nil && !bytes.Equal(written, again) {
			t.Fatalf("%q comes back as %q", written, again)
		}
		mine := Hello{Protocol: 1, Entries: 1, Identity: storage.Identity{Name: "n2", ClusterName: "c", Incarnation: 9}, Initial: []string{"n1", "n2"}}
		answer, judged := mine.Answer(&theirs)
		if (judged != nil) != (answer.Refusal != nil) {
			t.Errorf("judged %v, answered %+v", judged, answer.Refusal)
		}
		_ = mine.CheckAnswer(&theirs, "n1")
	})
}
