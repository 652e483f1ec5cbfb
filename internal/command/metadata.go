package command

import (
	"maps"
	"slices"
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
