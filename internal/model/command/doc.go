// Package command is what stands in the log, and its bytes.
//
// An Entry is a batch of commands with one stamp of cluster time. The lock table answers
// each Command with a Result. internal/model/locktable says what the commands mean.
//
//	b := command.AppendEntry(nil, &e)
//	same, err := command.DecodeEntry(b)
//
// Entries stay on disk for ever. Fields are added with a new Format, and never changed.
// The files in testdata pin the bytes. The package is pure.
package command
