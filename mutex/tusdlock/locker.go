package tusdlock

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tus/tusd/v2/pkg/handler"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/grantinfo"
	"github.com/raftlock/raftlock/internal/call/callctx"
)

const (
	// defaultTTL is below tusd's AcquireLockTimeout of 20 s. So a request outwaits a dead server, unless that was the leader.
	defaultTTL = 15 * time.Second
	// longestSave is tusd's default GracefulRequestCompletionTimeout.
	longestSave = 10 * time.Second
	// longestID leaves half of a lock's name to the prefix.
	longestID = 128
)

var (
	errNotLocked = errors.New("tusdlock: the upload is not locked")
	// errLockTimeout matches handler.ErrLockTimeout, but has 503 in place of 500, because a later request can succeed.
	errLockTimeout = handler.NewError(handler.ErrLockTimeout.ErrorCode, handler.ErrLockTimeout.Message, http.StatusServiceUnavailable)
)

// Locker implements [handler.Locker]. It is safe for concurrent use.
type Locker struct {
	locks  client.RaftLockClient
	prefix string
	opts   []client.HoldOption
}

// New returns a [Locker]. The name of each lock is prefix followed by the upload ID. The prefix may
// have up to 128 bytes. An ID is hashed if it is longer than 128 bytes or is not printable ASCII.
//
// New takes the options of [client.Hold], but the default TTL is 15 s, or the cluster's
// Limits.DefaultTTL if that is lower. A crashed server blocks its uploads for that long. A server that
// cannot renew a lock has a third of the TTL, and at most 10 s, to save what it has received.
func New(locks client.RaftLockClient, prefix string, opts ...client.HoldOption) *Locker {
	return &Locker{locks, strings.Clone(prefix), slices.Concat([]client.HoldOption{client.WithDefaultTTL(defaultTTL)}, opts)}
}

// NewLock implements [handler.Locker]. It does not contact the cluster.
func (l *Locker) NewLock(id string) (handler.Lock, error) {
	name := id
	if len(id) > longestID || strings.ContainsFunc(id, func(r rune) bool { return r < ' ' || r > '~' }) {
		name = fmt.Sprintf("sha256-%x", sha256.Sum256([]byte(id)))
	}
	return &lock{locker: l, id: id, name: l.prefix + strings.Clone(name)}, nil
}

// lock is a hold, and no mutex.Set: its holder must also hear of waiters in its own process.
type lock struct {
	locker   *Locker
	id, name string
	held     atomic.Pointer[client.Held]
}

func (l *lock) Lock(ctx context.Context, requestUnlock func()) error {
	patient := callctx.Options{Patient: true}.In(ctx) // tusd's AcquireLockTimeout may be longer than the client's retries
	held, err := client.Hold(patient, l.locker.locks, l.name, l.locker.opts...)
	switch {
	case err != nil && (ctx.Err() != nil || errors.Is(err, client.ErrLockHeld)):
		return errLockTimeout
	case err != nil:
		return err
	}
	if canNameRecord(l.id, grantinfo.Of(held.Context(), held.Token()).Service) { // only a grant tells the key through any wrapper
		_ = held.Release(held.Context()) // otherwise it expires
		return handler.ErrNotFound
	}
	l.held.Store(held)
	interrupt, isResumable := ctx.Value(interruptKey{}).(func())
	go func() {
		switch isWanted := awaitStop(held); {
		case l.held.Load() != held: // it is unlocked
		case isResumable && !isWanted:
			interrupt()
		default:
			requestUnlock()
		}
	}()
	return nil
}

// awaitStop returns when the lock is wanted, has ended, or is about to expire. tusd answers
// requestUnlock by saving its buffer, and that write must not land behind one of the next holder.
func awaitStop(held *client.Held) (isWanted bool) {
	timeToSave := min(held.TTL()/3, longestSave)
	for {
		spare := time.Until(held.Lock().ExpiresAt) - timeToSave
		if spare <= 0 {
			return false
		}
		select {
		case <-held.Wanted():
			return true
		case <-held.Done():
			return false
		case <-time.After(spare):
		}
	}
}

func (l *lock) Unlock() error {
	held := l.held.Swap(nil)
	if held == nil {
		return errNotLocked
	}
	return held.Release(held.Context()) // that context ends first, so this takes at most 5 s
}
