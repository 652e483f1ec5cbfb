package codec

import (
	"google.golang.org/protobuf/encoding/protowire"
)

// PutUint appends a number, unless it is 0.
func PutUint(dst []byte, num protowire.Number, v uint64) []byte {
	if v == 0 {
		return dst
	}
	return protowire.AppendVarint(protowire.AppendTag(dst, num, protowire.VarintType), v)
}

// PutBool appends true. It leaves out false.
func PutBool(dst []byte, num protowire.Number, v bool) []byte {
	if !v {
		return dst
	}
	return PutUint(dst, num, 1)
}

// PutText appends a text, unless it is empty.
func PutText(dst []byte, num protowire.Number, s string) []byte {
	if s == "" {
		return dst
	}
	return protowire.AppendString(protowire.AppendTag(dst, num, protowire.BytesType), s)
}

// OpenMessage begins a message inside a message, with room for a length below
// 128, which nearly all have. at is where its fields begin.
func OpenMessage(dst []byte, num protowire.Number) (_ []byte, at int) {
	dst = append(protowire.AppendTag(dst, num, protowire.BytesType), 0)
	return dst, len(dst)
}

// CloseMessage writes the length, and moves the fields if it takes more room.
func CloseMessage(dst []byte, at int) []byte {
	n := len(dst) - at
	size := protowire.SizeVarint(uint64(n))
	for range size - 1 {
		dst = append(dst, 0)
	}
	if size > 1 {
		copy(dst[at-1+size:], dst[at:at+n])
	}
	protowire.AppendVarint(dst[:at-1], uint64(n))
	return dst
}

// PutBytes appends bytes, even if there are none.
func PutBytes(b []byte, num protowire.Number, v []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, num, protowire.BytesType), v)
}
