package sqldriver

import (
	"bytes"
	"context"
	"io"
	"os"
	"sync"
	"time"
)

// inbox has the bytes that a socket has received. Its reader waits in virtual time.
type inbox struct {
	mu      sync.Mutex
	unread  bytes.Buffer
	closed  bool
	changed chan struct{} // closed and replaced after each change
}

func newInbox() *inbox { return &inbox{changed: make(chan struct{})} }

func (b *inbox) put(data []byte) { b.change(func() { b.unread.Write(data) }) }
func (b *inbox) close()          { b.change(func() { b.closed = true }) }

func (b *inbox) change(change func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change()
	close(b.changed)
	b.changed = make(chan struct{})
}

// read returns what has arrived, even after a deadline or the end of the process. Before it waits, it
// calls fetch, which may add something, and says when it wants to be called again.
func (b *inbox) read(buffer []byte, expired, life context.Context, fetch func() (<-chan struct{}, <-chan time.Time)) (int, error) {
	for {
		b.mu.Lock()
		n, _ := b.unread.Read(buffer)
		closed, changed := b.closed, b.changed
		b.mu.Unlock()
		switch {
		case n > 0 || len(buffer) == 0:
			return n, nil
		case closed:
			return 0, io.EOF
		}
		event, timer := fetch()
		select {
		case <-changed:
		case <-event:
		case <-timer:
		case <-expired.Done():
			return 0, os.ErrDeadlineExceeded
		case <-life.Done():
			return 0, ErrDead
		}
	}
}
