package workcopy

import (
	"bytes"
	"cmp"
	"compress/flate"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
)

const (
	grantsVersion = 1
	// partBytes is what one row takes of the grants. In base64, that is below arbiter.MaxRecordBytes.
	partBytes = 64 << 10
	// maxParts and maxSnapshotBytes bound the writes of a stop, and the memory of the next start.
	maxParts, maxSnapshotBytes = 256, 64 << 20
)

// Grants are those that were still held when the only voter stopped. They belong to the closed mark of the arbiter's
// record, and end with it. Their JSON is a stored format: see internal/model/formats.
type Grants struct {
	Version int `json:"version"`
	// Pause is what was left of a recovery pause. The mark's own pause also covers the grants.
	Pause time.Duration `json:"pause_ns,omitempty"`
	// Packed is a snapshot of a lock table with only those grants, compressed with DEFLATE.
	Packed []byte `json:"packed,omitempty"`
	// Digest replaces Packed while that is in rows. It is its SHA-256, so no part of another stop can pass.
	Digest []byte `json:"sha256,omitempty"`
}

// GrantsPart is the piece of Grants.Packed in one Row.
type GrantsPart struct {
	Digest []byte `json:"sha256"`
	Number int    `json:"number"`
	Packed []byte `json:"packed"`
}

// PackGrants returns the grants of a snapshot in the form that the record itself has.
func PackGrants(snapshot []byte, pause time.Duration) (*Grants, error) {
	if len(snapshot) <= maxSnapshotBytes {
		if packed := deflate(snapshot); len(packed) <= maxParts*partBytes {
			return &Grants{Version: grantsVersion, Pause: pause, Packed: packed}, nil
		}
	}
	return nil, fmt.Errorf("with their metadata, they have %d bytes, which is too much", len(snapshot))
}

// PutGrants moves grants into rows without records, and returns what the record says of them when those are saved.
func (s *Rows) PutGrants(g *Grants) *Grants {
	digest := sha256.Sum256(g.Packed)
	free := slices.DeleteFunc(slices.Clone(s.rows), func(r *storedRow) bool { return r.bytes > 0 })
	for number, packed := range slices.Collect(slices.Chunk(g.Packed, partBytes)) {
		if number == len(free) {
			free = append(free, s.addRow())
		}
		if row := free[number]; row.grants == nil { // otherwise an earlier try has put it there
			row.grants = &GrantsPart{digest[:], number, packed}
			s.markDue(row)
		}
	}
	return &Grants{Version: g.Version, Pause: g.Pause, Digest: digest[:]}
}

// SnapshotOf returns what PackGrants has got.
func (s *Stored) SnapshotOf(g *Grants) (io.Reader, error) {
	if g.Version != grantsVersion {
		return nil, fmt.Errorf("they have version %d, and this build reads %d", g.Version, grantsVersion)
	}
	packed := g.Packed
	if g.Digest != nil {
		parts := slices.DeleteFunc(slices.Clone(s.grants), func(p *GrantsPart) bool { return !bytes.Equal(p.Digest, g.Digest) })
		slices.SortFunc(parts, func(a, b *GrantsPart) int { return cmp.Compare(a.Number, b.Number) })
		for _, p := range slices.CompactFunc(parts, func(a, b *GrantsPart) bool { return a.Number == b.Number }) {
			packed = append(packed, p.Packed...)
		}
		if digest := sha256.Sum256(packed); !bytes.Equal(digest[:], g.Digest) {
			return nil, errors.New("some of their rows are missing or damaged")
		}
	}
	return io.LimitReader(flate.NewReader(bytes.NewReader(packed)), maxSnapshotBytes+1), nil
}
