package stores_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/testcluster"
)

const checkpointsTable = "CREATE TABLE checkpoints (item TEXT PRIMARY KEY, token BIGINT NOT NULL, seq BIGINT NOT NULL)"

// checkpoint stores seq unless the stored one is greater, and returns the stored one.
// It returns sql.ErrNoRows if the item has a later owner.
func checkpoint(ctx context.Context, db *sql.DB, item string, token, seq int64) (stored int64, err error) {
	err = db.QueryRowContext(ctx, `INSERT INTO checkpoints AS c (item, token, seq) VALUES ($1, $2, $3)
		ON CONFLICT (item) DO UPDATE SET token = $2, seq = CASE WHEN c.seq > $3 THEN c.seq ELSE $3 END
		WHERE c.token <= $2 RETURNING seq`, item, token, seq).Scan(&stored)
	return stored, err
}

func checkCheckpoints(t *testing.T, s *shop) {
	s.exec("DROP TABLE IF EXISTS checkpoints", checkpointsTable)
	for _, step := range []struct {
		item             string
		token, seq, want int64
		err              error
	}{
		{"a", 5, 0, 0, nil}, {"a", 5, 70, 70, nil},
		{"a", 9, 0, 70, nil}, {"a", 5, 80, 0, sql.ErrNoRows}, // the next owner has only loaded it
		{"b", 6, 10, 10, nil}, {"a", 9, 75, 75, nil},
	} {
		got, err := checkpoint(s.ctx, s.pool, step.item, step.token, step.seq)
		if wantErr(t, err, step.err); got != step.want {
			t.Errorf("%+v: got %d", step, got)
		}
	}
}

func TestItemsAreFencedAsInTheGuide(t *testing.T) {
	t.Parallel()
	source := sqliteFile(t)
	synctest.Test(t, func(t *testing.T) {
		s := database{dialect: fence.SQLite, driver: "sqlite", source: source}.open(t)
		s.pool.SetMaxOpenConns(1)
		checkCheckpoints(t, s)
		ctx, stop := context.WithTimeout(s.ctx, 5*time.Second)
		defer stop()
		locks, fenced, write := testcluster.New(t, 1).Client(), s.DB, order(1)
		_ = group.Spread(ctx, locks, "shop", []string{"1", "2", "3"}, func(ctx context.Context, partition string, token int64) error {
			err := fenced.Tx(ctx, group.ItemLock("shop", partition), token, write)
			wantErr(t, err, nil)
			for _, other := range []string{partition, "shop/row-" + partition} {
				wantErr(t, fenced.Tx(ctx, other, token, nothing), nil)
			}
			var guard fence.Guard
			act := func() error { return nil }
			wantErr(t, guard.Do(ctx, group.ItemLock("shop", partition), token, act), nil)
			_, once := fenced.Once(context.WithoutCancel(ctx), "shop", token, monday, s.never)
			for _, err := range []error{once, guard.Do(ctx, "shop", token, act), fenced.Tx(ctx, "shop", token, s.never), fenced.And("shop").Tx(ctx, partition, token, s.never)} {
				if err == nil || !strings.Contains(err.Error(), `pass "shop:group:item:`+partition) {
					t.Errorf("with the group's name, item %s gets %v", partition, err)
				}
			}
			if partition == "1" { // the group's name is right for its election, also inside an item
				return group.NewElection(locks, "shop").Run(ctx, func(ctx context.Context, token int64) error {
					wantErr(t, fenced.Tx(ctx, "shop", token, write), nil)
					return nil
				})
			}
			<-ctx.Done()
			return nil
		})
		s.wantRows("orders", 4)
	})
}
