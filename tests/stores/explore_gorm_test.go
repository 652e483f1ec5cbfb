package stores_test

import (
	"context"
	"testing"
	"time"

	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/raftlock/raftlock/testcluster"
)

// With PrepareStmt, GORM starts a goroutine that nobody can stop.
func TestExploreToleratesOnlyGORMsGoroutine(t *testing.T) {
	explore := func(also func(*testing.T, *depositor)) func(*testing.T) {
		return func(t *testing.T) {
			testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
				mistake{serve: func(d *depositor, ctx context.Context) error {
					orm, err := gorm.Open(postgres.New(postgres.Config{Conn: d.db}), &gorm.Config{Logger: logger.Discard, PrepareStmt: true})
					if err != nil {
						return err
					}
					also(t, d)
					return every(ctx, 10*time.Second, func() error {
						return d.locked(ctx, func(ctx context.Context, _ int64) error {
							return orm.WithContext(ctx).Exec("UPDATE account SET balance = balance + 1, deposits = deposits + 1").Error
						})
					})
				}}.scenario("", false)(t, s)
			}, testcluster.WithSeeds(1, 1), testcluster.WithDuration(20*time.Second))
		}
	}
	t.Run("alone", explore(func(*testing.T, *depositor) {}))
	t.Run("leak", func(t *testing.T) {
		wantFailure(t, "", `never end:\n.*\n.*GORMsGoroutine`, explore(func(*testing.T, *depositor) { go func() { select {} }() }))
	})
	t.Run("failure", func(t *testing.T) {
		wantFailure(t, "", "needs no fault", explore(func(t *testing.T, d *depositor) {
			time.AfterFunc(time.Minute, func() { t.Error("the service is wrong") })
		}))
	})
}
