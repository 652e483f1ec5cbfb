package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/history"
	"github.com/raftlock/raftlock/internal/call/earlyrelease"
)

// journal is a client whose operations are in a file as soon as they begin, and
// again when they are answered: of a program that is killed, what it was about to
// do is known. A release that is missing would make a correct history look wrong.
//
// Its instants are those of the clock that all processes of the machine share. An
// operation is taken to begin before it does, and to end after it did, by what
// reading the clock takes; a promised end is taken to come that much earlier. So
// what is certain in it is so in the joined history of all.
type journal struct {
	client.Client
	name string
	base bootTime // what instants are counted from

	mu   sync.Mutex
	file *os.File
	last int
	err  error // of writing
}

// entry is a line of a journal. The last one of a number counts.
type entry struct {
	Number int
	Op     history.Op
}

func newJournal(c client.Client, name, file string, base bootTime) (*journal, error) {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	return &journal{Client: c, name: name, base: base, file: f}, nil
}

// finish closes the file and tells what went wrong with it.
func (j *journal) finish() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return errors.Join(j.err, j.file.Close())
}

func (j *journal) number() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.last++
	return j.last
}

// write adds a line. A system call takes a line as a whole or not at all.
func (j *journal) write(number int, op history.Op) {
	line, err := json.Marshal(entry{number, op})
	j.mu.Lock()
	defer j.mu.Unlock()
	if err == nil {
		_, err = j.file.Write(append(line, '\n'))
	}
	j.err = errors.Join(j.err, err)
}

func (j *journal) instant() time.Duration { return time.Duration(bootNow() - j.base) }

// noted makes a call with a recorder of its own.
func noted[R any](j *journal, call func(c client.Client) (R, error)) (R, error) {
	number, begun, rec := j.number(), j.instant(), history.New()
	op := func() history.Op {
		op := rec.History().Ops[0]
		op.From = begun
		if op.Expires > 0 {
			op.Expires += begun
		}
		return op
	}
	var announced history.Op
	early := false
	res, err := call(rec.Client(&announcing{
		Client: j.Client,
		announce: func() {
			announced = op()
			j.write(number, announced)
		},
		returnsEarly: func() earlyrelease.Settled {
			early = true
			return j.settle(number, announced)
		},
	}, j.name))
	if early || len(rec.History().Ops) == 0 { // the recorder leaves out the client's own shared reads
		return res, err
	}
	answered := op()
	answered.To = j.instant()
	j.write(number, answered)
	return res, err
}

// settle is for a release that returns early. It stays open in the file until it is committed. Unless a
// fault has delayed it, it must have looked done from now on.
func (j *journal) settle(number int, release history.Op) earlyrelease.Settled {
	release.To, release.Outcome = j.instant(), history.OK
	return func(delayed bool, err error) {
		if delayed {
			release.To = j.instant()
		}
		if err == nil {
			j.write(number, release)
		}
	}
}

func (j *journal) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	return noted(j, func(c client.Client) (*client.AcquireResult, error) { return c.Acquire(ctx, req) })
}

func (j *journal) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	return noted(j, func(c client.Client) (*client.ReleaseResult, error) { return c.Release(ctx, req) })
}

func (j *journal) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	return noted(j, func(c client.Client) (*client.RenewResult, error) { return c.Renew(ctx, req) })
}

func (j *journal) CancelWait(ctx context.Context, req *client.CancelWaitRequest) (*client.CancelWaitResult, error) {
	return noted(j, func(c client.Client) (*client.CancelWaitResult, error) { return c.CancelWait(ctx, req) })
}

func (j *journal) GetLockInfo(ctx context.Context, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	return noted(j, func(c client.Client) (*client.LockInfo, error) { return c.GetLockInfo(ctx, req) })
}

func (j *journal) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	return noted(j, func(c client.Client) (*client.GetLocksResult, error) { return c.GetLocks(ctx, req) })
}

// announcing stands behind the recorder: it says that an operation which may have
// an effect is about to be made. Looks have none.
type announcing struct {
	client.Client
	announce     func()
	returnsEarly func() earlyrelease.Settled
}

func (a *announcing) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	a.announce()
	return a.Client.Acquire(ctx, req)
}

func (a *announcing) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	a.announce()
	return a.Client.Release(earlyrelease.Observe(ctx, a.returnsEarly), req)
}

func (a *announcing) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	a.announce()
	return a.Client.Renew(ctx, req)
}

func (a *announcing) CancelWait(ctx context.Context, req *client.CancelWaitRequest) (*client.CancelWaitResult, error) {
	a.announce()
	return a.Client.CancelWait(ctx, req)
}

// readJournal adds the operations of a journal to a history. The last line of a
// program that was killed may be torn.
func readJournal(file string, into *history.History) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close() // it was only read
	at := map[int]int{}
	lines := bufio.NewReader(f)
	for {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return nil
		}
		var e entry
		if err == nil {
			err = json.Unmarshal(line, &e)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		i, known := at[e.Number]
		if !known {
			i = len(into.Ops)
			at[e.Number], into.Ops = i, append(into.Ops, e.Op)
		}
		into.Ops[i] = e.Op
	}
}

// bootTime is a reading of CLOCK_BOOTTIME, which all processes of a machine share.
type bootTime int64

func (b bootTime) Sub(earlier bootTime) time.Duration { return time.Duration(b - earlier) }
