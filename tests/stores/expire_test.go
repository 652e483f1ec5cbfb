package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/testcluster"
)

func TestLateWriteAfterExpireIsRefused(t *testing.T) {
	db := connect(t, "sqlite", createDatabase(t))
	fenced := fence.NewDB(db, fence.SQLite)
	cluster := testcluster.New(t, 1)
	deposit := func(token int64) error {
		ctx := t.Context() // not that of the lock: a frozen process does not notice its loss
		return fenced.Tx(ctx, "account", token, func(tx *sql.Tx) error { return addOne(ctx, tx) })
	}
	err := client.Do(t.Context(), cluster.Client(), "account", func(_ context.Context, old int64) error {
		cluster.Expire("account")
		next := func(_ context.Context, token int64) error { return deposit(token) }
		if err := client.Do(t.Context(), cluster.Client(), "account", next); err != nil {
			t.Fatal(err)
		}
		return deposit(old)
	})
	if !errors.Is(err, client.ErrLockLost) || !errors.Is(err, fence.ErrStale) {
		t.Errorf("the late write returns %v", err)
	}
	var deposits int
	if must(t, db.QueryRow("SELECT deposits FROM account").Scan(&deposits)); deposits != 1 {
		t.Errorf("%d deposits are stored", deposits)
	}
}
