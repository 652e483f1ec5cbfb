package testcluster

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/raftlock/raftlock/arbiter"
)

// workRow is the second row of a SQL arbiter, which has the copy of finished work. All faults apply to it too.
type workRow struct {
	data    []byte
	version string
}

func (a arbiterRecord) LoadWork(ctx context.Context) (work []byte, _ error) {
	a.change(func() { work = slices.Clone(a.work.data) })
	return work, ctx.Err()
}

func (a arbiterRecord) WorkVersion(ctx context.Context) (version string, _ error) {
	a.change(func() { version = a.work.version })
	return version, ctx.Err()
}

func (a arbiterRecord) SwapWork(ctx context.Context, version string, work []byte) (string, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return "", err
	}
	if version != a.work.version {
		return "", arbiter.ErrConflict
	}
	a.writes++
	a.work = workRow{slices.Clone(work), strconv.Itoa(a.writes)}
	return a.work.version, nil
}

func (l arbiterLink) LoadWork(ctx context.Context) ([]byte, error) {
	return readOver(ctx, l, arbiterRecord{l.Arbiter}.LoadWork)
}

func (l arbiterLink) WorkVersion(ctx context.Context) (string, error) {
	return readOver(ctx, l, arbiterRecord{l.Arbiter}.WorkVersion)
}

func readOver[T any](ctx context.Context, l arbiterLink, from func(context.Context) (T, error)) (result T, _ error) {
	l.change(func() { l.requests++ })
	if err := l.travel(ctx); err != nil {
		return result, err
	}
	result, err := from(ctx)
	return result, errors.Join(err, l.travel(ctx))
}

func (l arbiterLink) SwapWork(ctx context.Context, version string, work []byte) (string, error) {
	next := make(chan string, 1) // a late write runs in another goroutine
	err := l.write(ctx, func(ctx context.Context) error {
		written, err := arbiterRecord{l.Arbiter}.SwapWork(ctx, version, work)
		next <- written
		return err
	})
	if err != nil {
		return "", err
	}
	return <-next, nil
}
