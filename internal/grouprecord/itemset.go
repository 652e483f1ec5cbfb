package grouprecord

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
)

// setBytes fill one value of metadata in base64.
const setBytes = 192

// ItemSet is a Bloom filter, so that any number of items fit into an announcement. A set of 100
// items also seems to have 0.6 % of all others. The empty set is "".
type ItemSet string

// ItemKey has the bits of an item in an ItemSet.
type ItemKey [3]uint16

// KeyOf returns the key of an item.
func KeyOf(item string) (key ItemKey) {
	sum := sha256.Sum256([]byte(item))
	for i := range key {
		key[i] = binary.BigEndian.Uint16(sum[2*i:]) % (8 * setBytes)
	}
	return key
}

// NewItemSet returns the set of these items.
func NewItemSet(items ...string) ItemSet {
	if len(items) == 0 {
		return ""
	}
	bits := make([]byte, setBytes)
	for _, item := range items {
		for _, bit := range KeyOf(item) {
			bits[bit/8] |= 1 << (bit % 8)
		}
	}
	return ItemSet(bits)
}

// Has reports whether the item with this key seems to be in the set.
func (s ItemSet) Has(key ItemKey) bool {
	for _, bit := range key {
		if s == "" || s[bit/8]&(1<<(bit%8)) == 0 {
			return false
		}
	}
	return true
}

func (s ItemSet) encode() string { return base64.StdEncoding.EncodeToString([]byte(s)) }

// decodeItemSet takes a malformed set for an empty one.
func decodeItemSet(text string) ItemSet {
	bits, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(bits) != setBytes {
		return ""
	}
	return ItemSet(bits)
}
