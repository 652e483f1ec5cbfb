package mutex_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/mutex/testdata/certmagic"
)

// These are the programs of docs/guides/recipes.md, and of the package's documentation.

func saveCart(ctx context.Context, locks client.RaftLockClient, save func(context.Context, int64) error) error {
	carts := mutex.New(locks, mutex.Keep(time.Second), mutex.WithTTL(10*time.Second))
	defer carts.Close(context.WithoutCancel(ctx))

	return carts.Do(ctx, "cart/17", func(ctx context.Context, token int64) error {
		return save(ctx, token) // ctx ends if the lock is lost
	})
}

func saveByName(ctx context.Context, set *mutex.Set, name string, save func(context.Context, int64) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := set.Lock(ctx, name); err != nil {
		return err
	}
	work, token, err := set.Holder(name)
	if err == nil {
		err = save(work, token)
	}
	if err != nil {
		cancel() // with Keep, the next caller then gets a new token
	}
	return errors.Join(err, set.Unlock(ctx, name))
}

func TestGuideFencesAFailedSaveByName(t *testing.T) {
	bubble(t, func(l lab) {
		set := mutex.New(l.Client(), mutex.Keep(time.Second))
		defer set.Close(l.Context())
		var tokens []int64
		for _, result := range []error{nil, errors.New("no answer"), nil} {
			err := saveByName(l.Context(), set, "cart/17", func(_ context.Context, token int64) error {
				tokens = append(tokens, token)
				return result
			})
			if !errors.Is(err, result) {
				t.Errorf("got %v, want %v", err, result)
			}
		}
		if tokens[1] != tokens[0] || tokens[2] <= tokens[1] {
			t.Errorf("got the tokens %v, want a new one only after the failure", tokens)
		}
	})
}

func TestProgramsOfTheGuide(t *testing.T) {
	bubble(t, func(l lab) {
		saved := 0
		save := func(ctx context.Context, token int64) error {
			if info := l.look("cart/17"); info.OwnerID != "" && info.Version == token {
				saved++
			}
			return ctx.Err()
		}
		l.must(saveCart(l.Context(), l.Client(), save))
		l.wantHeld("cart/17", false)
		l.must(saveByName(l.Context(), l.process().Set, "cart/17", save))
		if l.wantHeld("cart/17", false); saved != 2 {
			l.Errorf("%d programs have worked under their lock", saved)
		}
	})
}

type lockedStorage struct {
	*certmagic.FileStorage
	locks *mutex.Set
}

func (s lockedStorage) Lock(ctx context.Context, name string) error {
	return s.locks.Lock(ctx, name)
}

func (s lockedStorage) TryLock(ctx context.Context, name string) (bool, error) {
	return s.locks.TryLock(ctx, name)
}

func (s lockedStorage) Unlock(ctx context.Context, name string) error {
	return s.locks.Unlock(ctx, name)
}

func TestGuideReplacesTheFileLocksOfCertmagic(t *testing.T) {
	bubble(t, func(l lab) {
		storage := lockedStorage{&certmagic.FileStorage{}, l.process().Set}
		l.must(storage.Lock(l.Context(), "issue"))
		l.wantHeld("issue", true)
		if got, err := storage.TryLock(l.Context(), "issue"); got || err != nil {
			t.Errorf("TryLock of a held lock returns %v, %v", got, err)
		}
		l.must(storage.Unlock(l.Context(), "issue"))
		l.wantHeld("issue", false)
	})
}
