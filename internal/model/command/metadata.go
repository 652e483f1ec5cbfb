package command

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/raftlock/raftlock/internal/model/codec"
)

// Metadata is a grant's key-value data, sorted by key, keys unique. It is
// shared between commands, table and clones, hence never changed in place.
type Metadata []Pair

// Pair is one entry of metadata.
type Pair struct{ Key, Value string }

// MetadataOf makes the table's form of a caller's map.
func MetadataOf(m map[string]string) Metadata {
	if len(m) == 0 {
		return nil
	}
	pairs := make(Metadata, 0, len(m))
	for _, key := range slices.Sorted(maps.Keys(m)) {
		pairs = append(pairs, Pair{key, m[key]})
	}
	return pairs
}

// ToMap is the caller's form of a grant's metadata; nil when there is none.
func (m Metadata) ToMap() map[string]string {
	if len(m) == 0 {
		return nil
	}
	out := make(map[string]string, len(m))
	for _, p := range m {
		out[p.Key] = p.Value
	}
	return out
}

// Value returns the value of a key, or "".
func (m Metadata) Value(key string) string {
	if i := slices.IndexFunc(m, func(p Pair) bool { return p.Key == key }); i >= 0 {
		return m[i].Value
	}
	return ""
}

// Has reports whether all pairs of want, sorted by key, are in m.
func (m Metadata) Has(want Metadata) bool {
	for _, w := range want {
		for len(m) > 0 && m[0].Key < w.Key {
			m = m[1:]
		}
		if len(m) == 0 || m[0] != w {
			return false
		}
	}
	return true
}

// AppendTo appends each pair of m as a field.
func (m Metadata) AppendTo(dst []byte, num protowire.Number) []byte {
	for i := range m {
		var at int
		dst, at = codec.OpenMessage(dst, num)
		dst = codec.PutText(dst, 1, m[i].Key)
		dst = codec.PutText(dst, 2, m[i].Value)
		dst = codec.CloseMessage(dst, at)
	}
	return dst
}

// ReadPair reads one of the fields that AppendTo wrote, and appends its pair to m.
func (m *Metadata) ReadPair(f *codec.Reader) {
	if *m == nil {
		*m = make(Metadata, 0, f.CountRepeated())
	}
	in := codec.NewReader(f.Message(), "pair", 0)
	var p Pair
	for in.Next() {
		switch in.Num {
		case 1:
			p.Key = string(in.Text())
		case 2:
			p.Value = string(in.Text())
		default:
			in.Unknown()
		}
	}
	f.Fail(in.Err)
	*m = append(*m, p)
}
