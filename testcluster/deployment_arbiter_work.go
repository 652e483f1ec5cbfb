package testcluster

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/raftlock/raftlock/arbiter"
)

var _ arbiter.WorkStore = arbiterLink{}

// workRow is a row of finished work, as in a SQL arbiter. All faults apply to those rows too.
type workRow struct {
	data    []byte
	version string
}

func (a arbiterRecord) LoadWork(ctx context.Context, from int) (work [][]byte, versions []string, _ error) {
	const rowsPerLoad = 16
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, row := range a.work[min(from, len(a.work)):min(from+rowsPerLoad, len(a.work))] {
		work, versions = append(work, slices.Clone(row.data)), append(versions, row.version)
	}
	return work, versions, ctx.Err()
}

func (a arbiterRecord) WorkVersion(ctx context.Context, row int) (version string, _ error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if row < len(a.work) {
		version = a.work[row].version
	}
	return version, ctx.Err()
}

func (a arbiterRecord) SwapWork(ctx context.Context, row int, version string, work []byte) (string, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return "", err
	}
	for len(a.work) <= row {
		a.work = append(a.work, workRow{})
	}
	if version != a.work[row].version {
		return "", arbiter.ErrConflict
	}
	a.writes++
	a.work[row] = workRow{slices.Clone(work), strconv.Itoa(a.writes)}
	return a.work[row].version, nil
}

func (l arbiterLink) LoadWork(ctx context.Context, from int) (work [][]byte, versions []string, err error) {
	work, err = readOver(ctx, l, func(ctx context.Context) (work [][]byte, err error) {
		work, versions, err = arbiterRecord{l.Arbiter}.LoadWork(ctx, from)
		return work, err
	})
	return work, versions, err
}

func (l arbiterLink) WorkVersion(ctx context.Context, row int) (string, error) {
	return readOver(ctx, l, func(ctx context.Context) (string, error) { return arbiterRecord{l.Arbiter}.WorkVersion(ctx, row) })
}

func readOver[T any](ctx context.Context, l arbiterLink, from func(context.Context) (T, error)) (result T, _ error) {
	l.change(func() { l.requests++ })
	if err := l.travel(ctx); err != nil {
		return result, err
	}
	result, err := from(ctx)
	return result, errors.Join(err, l.travel(ctx))
}

func (l arbiterLink) SwapWork(ctx context.Context, row int, version string, work []byte) (string, error) {
	next := make(chan string, 1) // a late write runs in another goroutine
	err := l.write(ctx, func(ctx context.Context) error {
		written, err := arbiterRecord{l.Arbiter}.SwapWork(ctx, row, version, work)
		next <- written
		return err
	})
	if err != nil {
		return "", err
	}
	return <-next, nil
}
