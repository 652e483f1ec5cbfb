// Package frame is what members send to each other after the handshake.
//
// A Frame carries raft's messages, or messages about forwarded calls. An Offer begins the
// transfer of a snapshot.
//
//	b, err := f.Encode()
//	f, err = frame.Decode(b)
//
// No bytes make a decoder panic. CheckMessage refuses the raft messages on which raft would.
// testdata/frames.txt pins the bytes, because members of different builds must talk.
package frame
