package frame

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/raftlock/raftlock/internal/model/codec"
)

// A part of a few bytes takes hundreds when it is decoded. So the parts are counted first.
// The fullest frame of a member has about half as many.
const (
	maxRaftParts = 1 << 19 // messages and their entries
	maxForwards  = 1 << 15
)

// The fields of a raftpb.Message that have parts.
const (
	fieldEntries   = 7
	fieldSnapshot  = 9
	fieldResponses = 14
)

// checkParts refuses a frame or an offer that would take too much memory. Its raft messages
// are in the field messages. Other fields count as forwards.
func checkParts(b []byte, messages protowire.Number) error {
	raftParts, forwards := 0, 0
	countPart := func(num protowire.Number, _ protowire.Type, _ uint64, value []byte) error {
		switch num {
		case fieldEntries:
			raftParts++
		case fieldSnapshot, fieldResponses:
			raftParts += 1 + len(value) // each byte may be a part
		}
		return nil
	}
	err := codec.EachField(b, func(num protowire.Number, _ protowire.Type, _ uint64, value []byte) error {
		if num != messages {
			forwards++
			return nil
		}
		raftParts++
		return codec.EachField(value, countPart)
	})
	if err == nil && (raftParts >= maxRaftParts || forwards >= maxForwards) {
		return fmt.Errorf("%w: frame with %d raft messages and entries, and %d forwards", codec.ErrMalformed, raftParts, forwards)
	}
	return err
}
