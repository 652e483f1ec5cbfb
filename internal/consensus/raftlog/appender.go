package raftlog

import (
	"fmt"
	"sync"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/storage"
)

// Appender writes the log: one goroutine, in the order of the loop's append
// messages. What gathers during one fsync becomes the next write. The responses
// that raft attached to a message are delivered when it is durable, never
// before: to the loop, or straight to the peers.
type Appender struct {
	storage storage.Storage
	log     *raft.MemoryStorage // what raft reads back
	deliver func([]*raftpb.Message)
	wake    chan struct{} // room for one token; never closed

	mu struct {
		sync.Mutex
		queue       []*raftpb.Message
		tasks       []func() error // to be done between two writes
		given, done uint64         // messages, since the start
	}
}

func NewAppender(storage storage.Storage, log *raft.MemoryStorage, deliver func([]*raftpb.Message)) *Appender {
	return &Appender{storage: storage, log: log, deliver: deliver, wake: make(chan struct{}, 1)}
}

// Append queues append messages; it does not block.
func (a *Appender) Append(messages []*raftpb.Message) {
	a.mu.Lock()
	a.mu.queue = append(a.mu.queue, messages...)
	a.mu.given += uint64(len(messages))
	a.mu.Unlock()
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// Do queues something else that the disk does between two writes; it does not
// block. An error of it is one of the disk.
func (a *Appender) Do(task func() error) {
	a.mu.Lock()
	a.mu.tasks = append(a.mu.tasks, task)
	a.mu.Unlock()
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// Run writes until stop is closed, and returns the first error of the disk.
func (a *Appender) Run(stop <-chan struct{}) error {
	for {
		select {
		case <-stop:
			return nil
		case <-a.wake:
		}
		a.mu.Lock()
		queue, tasks := a.mu.queue, a.mu.tasks
		a.mu.queue, a.mu.tasks = nil, nil
		a.mu.Unlock()
		if err := a.WriteNow(queue); err != nil {
			return err
		}
		a.mu.Lock()
		a.mu.done += uint64(len(queue))
		a.mu.Unlock()
		for _, task := range tasks {
			if err := task(); err != nil {
				return err
			}
		}
	}
}

// Progress is how many messages were given to the appender, and how many are
// written.
func (a *Appender) Progress() (given, done uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.given, a.mu.done
}

// WriteNow makes append messages durable: those between two snapshots in one go.
func (a *Appender) WriteNow(queue []*raftpb.Message) error {
	for len(queue) > 0 {
		end := 0
		for end < len(queue) && raft.IsEmptySnap(queue[end].GetSnapshot()) {
			end++
		}
		if end > 0 {
			if err := a.write(queue[:end]); err != nil {
				return err
			}
		} else {
			if err := a.install(queue[0]); err != nil {
				return err
			}
			end = 1
		}
		queue = queue[end:]
	}
	return nil
}

// install names a snapshot in the log that is on disk already, and goes on with
// what else the message has.
func (a *Appender) install(m *raftpb.Message) error {
	meta := m.GetSnapshot().GetMetadata()
	hard := &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: meta.Index}
	if err := a.storage.InstallSnapshot(meta, hard); err != nil {
		return fmt.Errorf("take the leader's state: %w (fix the disk, and restart the member with the same data directory)", err)
	}
	if err := a.log.ApplySnapshot(m.GetSnapshot()); err != nil {
		return fmt.Errorf("take the leader's state: %w", err)
	}
	if err := a.log.SetHardState(hard); err != nil {
		return fmt.Errorf("take the leader's state: %w", err)
	}
	return a.write([]*raftpb.Message{m})
}

// write makes a run of append messages durable in one go: all entries, the last
// hard state.
func (a *Appender) write(queue []*raftpb.Message) error {
	var hard *raftpb.HardState
	var entries []*raftpb.Entry
	var responses []*raftpb.Message
	for _, m := range queue {
		if m.Term != nil {
			hard = &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
		}
		entries = MergeEntries(entries, m.GetEntries())
		responses = append(responses, m.GetResponses()...)
	}
	if err := a.storage.Append(hard, entries); err != nil {
		return fmt.Errorf("append to log: %w (fix the disk, and restart the member with the same data directory)", err)
	}
	if err := a.log.Append(entries); err != nil {
		return fmt.Errorf("append to log: %w", err)
	}
	if hard != nil {
		if err := a.log.SetHardState(hard); err != nil {
			return fmt.Errorf("append to log: %w", err)
		}
	}
	a.deliver(responses)
	return nil
}

// MergeEntries puts more behind entries; what more replaces goes.
func MergeEntries(entries, more []*raftpb.Entry) []*raftpb.Entry {
	if len(entries) == 0 {
		return more
	}
	if len(more) == 0 {
		return entries
	}
	first := entries[0].GetIndex()
	keep := more[0].GetIndex() - first
	if more[0].GetIndex() <= first {
		keep = 0
	}
	// A full slice expression: the array may be raft's.
	return append(entries[:keep:keep], more...)
}
