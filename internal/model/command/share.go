package command

import (
	"cmp"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/raftlock/raftlock/internal/model/codec"
)

// Share is how much of a lock a grant takes, and how much all holders may take while it
// lasts. The zero Share means that the holder is alone.
type Share struct{ Weight, Limit int32 }

// Normal turns what a caller asked for into what the log has. Zero means 1, and equal
// numbers mean alone. What is invalid stays invalid.
func (s Share) Normal() Share {
	s = Share{cmp.Or(s.Weight, 1), cmp.Or(s.Limit, 1)}
	if s.Weight == s.Limit && s.Weight > 0 {
		return Share{}
	}
	return s
}

// IsSet reports whether s is not the zero Share.
func (s Share) IsSet() bool { return s != Share{} }

// Valid reports whether s leaves room for other holders.
func (s Share) Valid() bool { return s.Weight >= 1 && s.Weight < s.Limit }

// AppendTo writes the weight as the field num, and the limit as the next.
func (s Share) AppendTo(dst []byte, num protowire.Number) []byte {
	dst = codec.PutUint(dst, num, uint64(int64(s.Weight)))
	return codec.PutUint(dst, num+1, uint64(int64(s.Limit)))
}
