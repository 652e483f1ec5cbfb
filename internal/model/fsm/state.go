package fsm

import (
	"context"
	"fmt"
	"io"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/storage"
)

// Loaded is the state that a snapshot holds.
type Loaded struct {
	Header *snapshot.Header
	Table  Machine
	Size   uint64 // of the file
}

// Fits refuses a snapshot of another cluster, or whose entries this build cannot
// all read.
func (s *Loaded) Fits(cluster uint64) error {
	switch {
	case s.Header.Cluster != cluster:
		return fmt.Errorf("%w: the snapshot is of the cluster with id %016x, this member of %016x", codec.ErrMalformed, s.Header.Cluster, cluster)
	case s.Header.Format > command.NewestFormat:
		return fmt.Errorf("%w: the snapshot depends on entries of format %d, this build supports %d", codec.ErrUnknownFormat, s.Header.Format, command.NewestFormat)
	}
	return nil
}

// Load reads a snapshot from a disk into an empty table.
func Load(disk storage.Storage, index uint64, table Machine) (*Loaded, error) {
	file, err := disk.OpenSnapshot(index)
	if err != nil {
		return nil, fmt.Errorf("read the lock table: %w", err)
	}
	defer func() { _ = file.Close() }() // it was only read
	header, err := table.Restore(io.NewSectionReader(file, 0, file.Size()))
	if err != nil {
		return nil, err
	}
	if header.Index != index {
		return nil, fmt.Errorf("%w: the snapshot for log index %d has index %d in its header", codec.ErrMalformed, index, header.Index)
	}
	return &Loaded{Header: header, Table: table, Size: uint64(file.Size())}, nil
}

// Receive loads the leader's snapshot into an empty table, chunk by chunk until io.EOF,
// and makes it durable. If fits refuses it, no file is left: a member that refuses one
// snapshot is offered many.
func Receive(ctx context.Context, disk storage.Storage, meta *raftpb.SnapshotMetadata, table Machine, chunk func() ([]byte, error), fits func(*Loaded) error) (*Loaded, error) {
	sink, err := disk.CreateSnapshot(meta)
	if err != nil {
		return nil, fmt.Errorf("store the lock table: %w", err)
	}
	defer func() { _ = sink.Discard() }() // after Commit it does nothing; after an error that one matters
	to := &countingWriter{ctx: ctx, sink: sink}
	header, err := table.Restore(&spooledReader{chunk: chunk, to: to})
	if err != nil {
		return nil, err
	}
	state := &Loaded{Header: header, Table: table, Size: to.bytes}
	got := header.Meta()
	if got.GetIndex() != meta.GetIndex() || got.GetTerm() != meta.GetTerm() || got.GetConfState().Equivalent(meta.GetConfState()) != nil {
		return nil, fmt.Errorf("%w: the snapshot is {%v}, and was offered as {%v}", codec.ErrMalformed, got, meta)
	}
	if !header.Conf.Possible() {
		return nil, fmt.Errorf("%w: the snapshot {%v} has an invalid list of members", codec.ErrMalformed, got)
	}
	if err := fits(state); err != nil {
		return nil, err
	}
	if err := sink.Commit(ctx); err != nil {
		return nil, fmt.Errorf("store the lock table: %w", err)
	}
	return state, nil
}

// Save writes a snapshot of a view, and makes it durable. It returns its size.
func Save(ctx context.Context, to storage.Storage, h *snapshot.Header, view View) (size uint64, err error) {
	sink, err := to.CreateSnapshot(h.Meta())
	if err != nil {
		return 0, fmt.Errorf("store the lock table: %w", err)
	}
	defer func() { _ = sink.Discard() }() // after Commit it does nothing; after an error that one matters
	count := &countingWriter{ctx: ctx, sink: sink}
	if err := view.WriteSnapshot(count, *h); err != nil {
		return 0, fmt.Errorf("write snapshot: %w", err)
	}
	if err := sink.Commit(ctx); err != nil {
		return 0, fmt.Errorf("store the lock table: %w", err)
	}
	return count.bytes, nil
}

// countingWriter counts what a snapshot has, and stops when the member ends.
type countingWriter struct {
	ctx   context.Context
	sink  storage.SnapshotSink
	bytes uint64
}

func (w *countingWriter) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	written, err := w.sink.Write(p)
	w.bytes += uint64(written)
	return written, err
}

// spooledReader reads what comes in chunks, and writes each aside before.
type spooledReader struct {
	chunk func() ([]byte, error)
	to    io.Writer
	rest  []byte
}

func (r *spooledReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		chunk, err := r.chunk()
		if err != nil {
			return 0, err
		}
		if _, err := r.to.Write(chunk); err != nil {
			return 0, fmt.Errorf("write snapshot: %w", err)
		}
		r.rest = chunk
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
