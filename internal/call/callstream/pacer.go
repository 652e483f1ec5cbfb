package callstream

import (
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
)

const (
	// crowd is how many calls a batch needs for the writer to wait for it.
	crowd = 8
	// slowBatch is how long such batches may take. Slower ones wait for locks, or their
	// member is far away.
	slowBatch = 5 * time.Millisecond
)

// batch is the calls that the writer sends at once.
type batch struct {
	missing atomic.Int32              // callers that are not back yet
	sent    atomic.Pointer[time.Time] // nil until then, and for a small batch
	asker   uint64                    // of its acquires; Stream.mu guards it until the batch is taken
}

// pacer makes the writer wait until the callers of a large batch are back. The leader has
// one entry in flight, so new calls would only wait there. If they are sent at once, busy
// callers split into two groups that take turns, and each group costs an entry.
//
// It waits only while batches are quick, and twice as long as the latest one took at most.
// So it does not wait in virtual time, where they take no time.
type pacer struct {
	usual atomic.Int64  // how long the latest large batch took; 0 after a miss
	calm  chan struct{} // the callers of a large batch are back
	away  atomic.Int64  // the callers of all batches that are not back yet

	last *batch // belongs to the writer; nil if it was small
}

// back notes that a caller has its reply, or has left.
func (p *pacer) back(b *batch) {
	p.away.Add(-1)
	if b.missing.Add(-1) != 0 {
		return
	}
	if sent := b.sent.Load(); sent != nil {
		p.usual.Store(int64(time.Since(*sent)))
		chans.Signal(p.calm)
	}
}

// sends takes note of the batch that is about to be sent.
func (p *pacer) sends(b *batch) {
	p.last = nil
	if size := b.missing.Load(); size >= crowd {
		b.sent.Store(new(time.Now()))
		b.missing.Add(-size / 16) // a few may wait for a lock
		p.last = b
	}
}

// wait is for the writer, before it takes the next batch.
func (p *pacer) wait() {
	usual := time.Duration(p.usual.Load())
	if p.last == nil || p.last.missing.Load() <= 0 || usual == 0 || usual > slowBatch {
		return
	}
	limit := time.NewTimer(2*usual - time.Since(*p.last.sent.Load()))
	defer limit.Stop()
	for p.last.missing.Load() > 0 {
		select {
		case <-p.calm:
		case <-limit.C:
			p.usual.Store(0)
			return
		}
	}
}
