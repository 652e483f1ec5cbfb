package output

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
)

const (
	// maxBacklog is how many bytes may wait for an output that takes nothing.
	maxBacklog = 1 << 20
	// FlushLimit is how long the last lines may keep the process from exiting.
	FlushLimit = time.Second
)

// WriteLast writes the program's last message. The output may be a full pipe. So after the end
// of ctx, it gives up within FlushLimit, and returns false. The write then ends with the process.
func WriteLast(ctx context.Context, to io.Writer, message string) bool {
	written := make(chan struct{})
	go func() {
		defer close(written)
		_, _ = io.WriteString(to, message) // nobody is left to be told
	}()
	select {
	case <-written:
		return true
	case <-ctx.Done():
	}
	select {
	case <-written:
		return true
	case <-time.After(FlushLimit):
		return false
	}
}

// Queued runs a command that its outputs can neither stop nor end. A member
// logs from its loop: a full pipe would stop all its locks.
func Queued(run func(*cobra.Command, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		log := newOutputQueue(cmd.ErrOrStderr(), io.Discard)
		defer log.close()
		out := newOutputQueue(cmd.OutOrStdout(), log)
		defer out.close()
		cmd.SetErr(log)
		cmd.SetOut(out)
		err := run(cmd, args)
		if e, ok := errors.AsType[*exit.Error](err); ok && e.Code == exit.Failed {
			exit.PrintError(log, err) // exit.Report would write past the queue
			return exit.Silent(exit.Failed)
		}
		return err
	}
}

// outputQueue is a writer that never blocks and never fails. Each Write is one line.
// It drops the lines that its output does not take, and says later how many they were.
type outputQueue struct {
	to       io.Writer
	failures io.Writer     // is told when a write fails
	done     chan struct{} // closed when all is written after close

	mu      sync.Mutex
	changed *sync.Cond
	backlog []byte
	dropped int // lines that came after the backlog
	closed  bool
}

func newOutputQueue(to, failures io.Writer) *outputQueue {
	q := &outputQueue{to: to, failures: failures, done: make(chan struct{})}
	q.changed = sync.NewCond(&q.mu)
	go q.run()
	return q
}

func (q *outputQueue) Write(line []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.backlog) >= maxBacklog {
		q.dropped++
	} else {
		q.backlog = append(q.backlog, line...)
	}
	q.changed.Signal()
	return len(line), nil
}

// close waits until all is written, at most for FlushLimit. A write that hangs ends
// with the process.
func (q *outputQueue) close() {
	q.mu.Lock()
	q.closed = true
	q.changed.Signal()
	q.mu.Unlock()
	select {
	case <-q.done:
	case <-time.After(FlushLimit):
	}
}

func (q *outputQueue) run() {
	defer close(q.done)
	lost := 0
	for {
		backlog, dropped := q.take()
		if len(backlog) == 0 {
			return
		}
		// One write for each line: a pipe that several processes share keeps short
		// writes whole.
		for line := range bytes.Lines(backlog) {
			lost = q.tellLost(lost)
			if _, err := q.to.Write(line); err != nil {
				fmt.Fprintf(q.failures, "raftlock: cannot write a line of output; the member keeps running: %v\n", err)
				lost++
			}
		}
		lost = q.tellLost(lost + dropped)
	}
}

// take waits for lines. It returns none after close.
func (q *outputQueue) take() (backlog []byte, dropped int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.backlog) == 0 && !q.closed {
		q.changed.Wait()
	}
	backlog, dropped = q.backlog, q.dropped
	q.backlog, q.dropped = nil, 0
	return backlog, dropped
}

// tellLost says how many lines are missing, and returns how many are still untold.
func (q *outputQueue) tellLost(lost int) int {
	if lost == 0 {
		return 0
	}
	if _, err := fmt.Fprintf(q.to, "raftlock: %d lines were dropped because the output was blocked\n", lost); err != nil {
		return lost
	}
	return 0
}
