package arbitertest

import (
	"bytes"
	"context"
	"strconv"
	"sync"

	"github.com/raftlock/raftlock/arbiter"
)

// Memory is an [arbiter.Store] for instances that run in one test process. The zero value has no record.
type Memory struct {
	mu      sync.Mutex
	record  []byte
	version string
	swaps   int
}

// Load implements [arbiter.Store].
func (m *Memory) Load(ctx context.Context) ([]byte, string, error) {
	if err := ctx.Err(); err != nil {
		return nil, "", err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return bytes.Clone(m.record), m.version, nil
}

// Swap implements [arbiter.Store].
func (m *Memory) Swap(ctx context.Context, version string, record []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if version != m.version {
		return arbiter.ErrConflict
	}
	m.swaps++
	m.record, m.version = bytes.Clone(record), strconv.Itoa(m.swaps)
	return nil
}

// Delete removes the record, as an operator might.
func (m *Memory) Delete() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.record, m.version = nil, ""
}

// String names the record in messages.
func (m *Memory) String() string { return "record in memory" }
