// Package codec reads and writes the fields of raftlock's own formats, and hashes state.
//
// Fields look like protobuf's. But a value has exactly one encoding: fields are in order,
// zero is left out, and no varint is longer than needed. Reader refuses everything else.
// An unknown field is an error, because a member must not skip what a newer one wrote.
//
//	b := codec.PutText(nil, 1, name)
//	f := codec.NewReader(b, "member", 0)
//	for f.Next() {
//		switch f.Num {
//		case 1:
//			name = string(f.Text())
//		default:
//			f.Unknown()
//		}
//	}
//	return f.Err
//
// The package is pure: no clock, no I/O, no goroutine.
package codec
