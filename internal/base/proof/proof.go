// Package proof lets a SQL store tell an instance that no running cluster is about to repair the arbiter's record.
// The instance then need not wait for that. All of it travels in the context of a request, so wrappers pass it on,
// and where one does not, the instance only waits.
package proof

import (
	"context"
	"sync"
)

// Findings is what a store has found out during one read.
type Findings struct {
	// ClosedVersion is the record's version if the record is the very write of Closing, and no other has followed that.
	ClosedVersion string
	// File is the path of the SQLite database, and Name that of the record in it.
	File, Name string
}

type (
	closingKey struct{}
	askKey     struct{}
)

// Closing returns the context for the write that marks the record as closed. No other write may be vouched for:
// a waiting instance also writes a record that it has read, and that may have come from a backup.
func Closing(ctx context.Context) context.Context { return context.WithValue(ctx, closingKey{}, true) }

// IsClosing reports whether a write has that context.
func IsClosing(ctx context.Context) bool { return ctx.Value(closingKey{}) != nil }

type question struct {
	mu    sync.Mutex // a wrapper may leave a read running
	found Findings
}

// Ask returns the context for a read, and a function that returns the findings after it.
func Ask(ctx context.Context) (context.Context, func() Findings) {
	q := new(question)
	return context.WithValue(ctx, askKey{}, q), func() Findings {
		q.mu.Lock()
		defer q.mu.Unlock()
		return q.found
	}
}

// Tell answers Ask. It calls find only if the read has that context.
func Tell(ctx context.Context, find func() Findings) {
	if q, isAsked := ctx.Value(askKey{}).(*question); isAsked {
		found := find()
		q.mu.Lock()
		defer q.mu.Unlock()
		q.found = found
	}
}
