package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace/noop"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/base/grantinfo"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/wrappers"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/oteltrace"
	"github.com/raftlock/raftlock/schedule"
)

// ofService is the context of a holder of any token, in a cluster whose arbiter has that name.
type ofService struct {
	context.Context
	name string
}

func (c ofService) Value(key any) any {
	if _, ok := key.(grantinfo.Key); ok {
		grant, _ := c.Context.Value(key).(grantinfo.Grant)
		return grantinfo.Grant{Service: c.name, Locks: grant.Locks}
	}
	return c.Context.Value(key)
}

const resetTokens = "UPDATE raftlock_fences SET token = 0"

// fencedWays returns the ways to begin a fenced transaction.
func (s *shop) fencedWays() map[string]txFunc {
	ways := map[string]txFunc{
		"Tx": s.Tx,
		"Once": func(ctx context.Context, name string, token int64, fn func(*sql.Tx) error) error {
			ran, err := s.Once(ctx, name, token, monday.Add(time.Duration(token)), fn)
			if err == nil && !ran {
				return errors.New("the run was skipped")
			}
			return err
		},
		"And": func(ctx context.Context, name string, token int64, fn func(*sql.Tx) error) error {
			return s.And(name).Tx(ctx, fmt.Sprint("own/", token), token, fn)
		},
	}
	if !s.hasFixedSnapshot() {
		ways["Check"] = checked(s.pool, s.DB, s.level)
	}
	return ways
}

func checkSecondService(t *testing.T, s *shop) {
	shop, mail, unknown := ofService{s.ctx, "shop"}, ofService{s.ctx, "mail"}, ofService{s.ctx, ""}
	for name, inTx := range s.fencedWays() {
		wantErr(t, inTx(shop, name, 10, nothing), nil)
		for _, token := range []int64{9, 10, 1000} {
			err := inTx(mail, name, token, s.never)
			wantErr(t, err, fence.ErrOtherService)
			wantText(t, err, resetTokens)
			if errors.Is(err, fence.ErrStale) != (token < 10) {
				t.Errorf("%s with token %d: %v", name, token, err)
			}
		}
		wantErr(t, inTx(shop, name, 11, nothing), nil)
		wantErr(t, inTx(mail, name+"/mail", 1000, nothing), nil)

		// A remote client of the service, or an instance of an older release, changes only the token.
		wantErr(t, inTx(unknown, name, 12, nothing), nil)
		wantErr(t, inTx(shop, name, 11, s.never), fence.ErrStale)
		wantErr(t, inTx(mail, name, 1001, s.never), fence.ErrOtherService)
		wantErr(t, inTx(shop, name, 13, nothing), nil)
	}
}

// checkNewOwner has a copy for staging, whose tokens are lower, and a service that changes its arbiter's name.
func checkNewOwner(t *testing.T, s *shop) {
	for name, inTx := range s.fencedWays() {
		owner, token := ofService{s.ctx, "production"}, int64(1000)
		wantErr(t, inTx(owner, name, token, nothing), nil)
		resets := []string{resetTokens, resetTokens + " WHERE name = '" + name + "'", "DELETE FROM raftlock_fences"}
		if name != "Check" || s.dialect != fence.MySQL {
			resets = append(resets, "DELETE FROM raftlock_fences WHERE name = '"+name+"'")
		}
		for _, reset := range resets {
			s.exec(reset)
			next := ofService{s.ctx, "after " + reset}
			token -= 10
			wantErr(t, inTx(next, name, token, nothing), nil)
			wantErr(t, inTx(next, name, token-1, s.never), fence.ErrStale)
			wantErr(t, inTx(owner, name, 2000, s.never), fence.ErrOtherService)
			owner = next
		}
	}
}

// checkServicesRace has two services that begin with a name at once. It is new, or has an older release's token.
func checkServicesRace(t *testing.T, s *shop) {
	services := []context.Context{ofService{s.ctx, "shop"}, ofService{s.ctx, "mail"}}
	for way, inTx := range s.fencedWays() {
		for round := range 4 {
			name := fmt.Sprint(way, round)
			if round%2 == 0 {
				must(t, s.Tx(ofService{s.ctx, ""}, name, 1, nothing))
			}
			var admitted [2]atomic.Bool
			inParallel(func(i int) {
				err := inTx(services[i%2], name, int64(100*round+10+i), nothing)
				if err == nil {
					admitted[i%2].Store(true)
				} else if way != "Check" && !errors.Is(err, fence.ErrStale) { // Check retries no deadlock
					wantErr(t, err, fence.ErrOtherService)
				}
			})
			for i, service := range services {
				if err := inTx(service, name, int64(100*round+50), nothing); (err == nil) != admitted[i].Load() || admitted[0].Load() == admitted[1].Load() {
					t.Errorf("%s: shop was admitted: %t, mail: %t; then service %d gets %v", name, admitted[0].Load(), admitted[1].Load(), i, err)
				}
			}
		}
	}
}

// checkServiceOfVersion1 reads the row of a service as it was first stored.
func checkServiceOfVersion1(t *testing.T, s *shop) {
	s.restoreFences("a8afdbf4")
	s.runScript("a8afdbf4/service")
	wantErr(t, s.Tx(ofService{s.ctx, "mail"}, "report", realToken+1, s.never), fence.ErrOtherService)
	must(t, s.Tx(ofService{s.ctx, "shop"}, "report", realToken+1, nothing))
	s.wantRows("raftlock_fences", 2)
}

// Both services are the one call on one database. Each way to hold a lock tells the fence whose token it is.
func TestSecondServiceIsRefusedHoweverItLocks(t *testing.T) {
	t.Parallel()
	s := database{dialect: fence.SQLite, driver: "sqlite", source: sqliteFile(t)}.open(t)
	open := func(name string) client.Client {
		member, err := embed.Open(embed.Config{Arbiter: arbiter.OpenSQL("sqlite", s.source, name), ListenPeer: testport.Reserve(t), DataDir: t.TempDir()})
		must(t, err)
		t.Cleanup(func() { _ = member.Close() })
		return member.Client()
	}
	shop, mail := open("shop"), open("mail")
	work := func(ctx context.Context, token int64) error { return s.Tx(ctx, "cleanup", token, nothing) }
	inContext := func(ctx context.Context) error {
		token, _ := client.Token(ctx)
		return work(ctx, token)
	}
	// first returns the first result of work under a call that does not end by itself.
	first := func(call func(context.Context, func(context.Context, int64) error)) (result error) {
		ctx, stop := context.WithCancel(s.ctx)
		defer stop()
		call(ctx, func(ctx context.Context, token int64) error {
			defer stop()
			result = work(ctx, token)
			return nil
		})
		return result
	}
	for name, lock := range map[string]func(client.Client) error{
		"Do":      func(c client.Client) error { return client.Do(s.ctx, c, "cleanup", work) },
		"And":     func(c client.Client) error { return client.Do(s.ctx, c, "cleanup", work, client.And("orders")) },
		"wrapper": func(c client.Client) error { return client.Do(s.ctx, wrappers.Hide(c), "cleanup", work) },
		"tracer": func(c client.Client) error {
			return client.Do(s.ctx, oteltrace.Wrap(c, noop.NewTracerProvider()), "cleanup", work)
		},
		"mutex": func(c client.Client) error { return mutex.New(c).Do(s.ctx, "cleanup", work) },
		"handle": func(c client.Client) error {
			return client.DoWithLock(s.ctx, wrappers.Hide(c), "cleanup", "web-1", time.Minute, inContext)
		},
		"outer lock": func(c client.Client) error {
			return client.Do(s.ctx, c, "cleanup", func(ctx context.Context, token int64) error {
				return client.Do(ctx, shop, "inner", func(ctx context.Context, _ int64) error { return work(ctx, token) })
			})
		},
		"Lead": func(c client.Client) error {
			return first(func(ctx context.Context, fn func(context.Context, int64) error) {
				_ = client.Lead(ctx, c, "cleanup", fn)
			})
		},
		"job": func(c client.Client) error {
			return first(func(ctx context.Context, fn func(context.Context, int64) error) {
				_ = schedule.Run(ctx, c, "cleanup", "@every 1s", func(ctx context.Context, _ time.Time, token int64) error { return fn(ctx, token) })
			})
		},
	} {
		if err := lock(shop); err != nil {
			t.Errorf("%s: the first service gets %v", name, err)
		}
		if err := lock(mail); !errors.Is(err, fence.ErrOtherService) {
			t.Errorf("%s: the second service gets %v", name, err)
		}
	}
}
