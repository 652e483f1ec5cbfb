package stores_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// hidingRows passes LoadFromPrimary on, and nothing else.
type hidingRows struct{ arbiter.PrimaryStore }

// unwrapping is the wrapper of the manual.
type unwrapping struct{ arbiter.Store }

func (u unwrapping) Unwrap() arbiter.Store { return u.Store }

// Each release of a service starts on a new disk, and sends the same invoice.
func TestWrappedStoreRepeatsNoFinishedWork(t *testing.T) {
	t.Parallel()
	bare := func(s arbiter.Store) arbiter.Store { return s }
	hidden := func(s arbiter.Store) arbiter.Store { return hidingRows{s.(arbiter.PrimaryStore)} }
	wrapped := func(s arbiter.Store) arbiter.Store { return unwrapping{s} }
	newService := func(t *testing.T) func(func(arbiter.Store) arbiter.Store) (bool, error) {
		t.Parallel()
		file, key, address := sqliteFile(t), secret.New(), testport.Reserve(t)
		return func(wrap func(arbiter.Store) arbiter.Store) (sent bool, _ error) {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			member, err := embed.Start(ctx, embed.Config{
				Arbiter: wrap(closing(t, arbiter.OpenSQL("sqlite", file, "billing"))), ArbiterGrace: 10 * time.Second, Secret: key, ListenPeer: address, DataDir: t.TempDir(),
			})
			if err != nil {
				return false, err
			}
			defer member.Close()
			return client.Once(ctx, member.Client(), "invoice", time.Hour, func(context.Context, int64) error { return nil })
		}
	}
	want := func(t *testing.T, outcome string, sent bool, err error) {
		t.Helper()
		if got := fmt.Sprint(sent, err); got != outcome {
			t.Fatalf("got %s, want %s", got, outcome)
		}
	}
	t.Run("a wrapper is added", func(t *testing.T) {
		release := newService(t)
		sent, err := release(bare)
		want(t, "true <nil>", sent, err)
		_, err = release(hidden)
		wantText(t, err, "add the method Unwrap")
		sent, err = release(wrapped)
		want(t, "false <nil>", sent, err)
	})
	t.Run("a wrapper has always hidden the rows", func(t *testing.T) {
		release := newService(t)
		sent, err := release(hidden)
		want(t, "true <nil>", sent, err)
		sent, err = release(hidden)
		want(t, "false <nil>", sent, err)
		sent, err = release(wrapped)
		want(t, "false <nil>", sent, err)
	})
}
