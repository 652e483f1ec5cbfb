package stores_test

import (
	"context"
	"crypto/rand"
	"database/sql/driver"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	_ "github.com/uptrace/bun/driver/pgdriver"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/arbitertest"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestBlockedSQLiteNamesTheCure(t *testing.T) {
	t.Parallel()
	file := filepath.Join(testsize.MemoryDir(t), "db")
	running, starting := arbiter.OpenSQL("sqlite", file, "billing"), arbiter.OpenSQL("sqlite", file+"?_pragma=journal_mode(WAL)", "billing")
	_, _, err := running.Load(t.Context())
	must(t, err)
	tx, err := connect(t, "sqlite", file+"?_txlock=exclusive").Begin()
	must(t, err)
	defer tx.Rollback()
	for _, store := range []arbiter.Store{running, starting} {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		if err := store.Swap(ctx, "", []byte("record")); err == nil || !strings.Contains(err.Error(), "a file of its own") {
			t.Errorf("the blocked write returns %v", err)
		}
		cancel()
		defer store.(io.Closer).Close()
	}
	must(t, tx.Rollback())
}

func TestOpenSQLOnSQLite(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "db")
	checkOpenSQL(t, "sqlite", file+"?_pragma=synchronous(off)") // without a busy timeout, and without WAL
	t.Run("in memory", func(t *testing.T) {
		memory := connectorFunc{connect(t, "sqlite", file).Driver(), func() string { return ":memory:" }}
		for _, store := range []arbiter.Store{arbiter.OpenSQL("sqlite", ":memory:", "billing"), arbiter.OpenSQLConnector(memory, "billing")} {
			_, _, err := closing(t, store).Load(t.Context())
			wantText(t, err, "name a file")
			if !arbiter.Describe(store).Local {
				t.Error("SQLite is not local")
			}
		}
	})
}

// The drivers quote a source that they cannot parse, or report pieces of its password as a host.
func TestOpenSQLHidesThePassword(t *testing.T) {
	t.Parallel()
	nowhere := filepath.ToSlash(t.TempDir())
	for driver, sources := range map[string][]string{
		"pgx": {"postgres://app:Hunter/Two@127.0.0.1:1/shop", "postgres://app:Hunter%Two@127.0.0.1:1/shop", "host=" + nowhere + " port=x password='Hunter Two'"},
		"postgres": {
			"postgres://app:Hunter/Two@127.0.0.1:1/shop", "postgres://app:Hunter#Two@127.0.0.1:1/shop", `"postgres://app:Hunter@127.0.0.1:1/shop"`,
			"pgsql://app:Hunter@127.0.0.1:1/shop", "app:Hunter@tcp(127.0.0.1:1)/shop", // it takes these for keywords
		},
		"pg":    {"postgres://app:Hunter/Two@127.0.0.1:1/shop", "postgres://app:Hunter Two@127.0.0.1:1/shop"},
		"mysql": {"app:Hunter@Two@unix(" + nowhere + "/socket)/shop", "app:Hunter/Two@unix(" + nowhere + ")"},
	} {
		for _, source := range sources {
			store := closing(t, arbiter.OpenSQL(driver, source, "billing"))
			_, _, err := store.Load(t.Context())
			text := fmt.Sprintf("%v %+v %#v", err, store, store)
			if err == nil || strings.Contains(text, "Hunter") || strings.Contains(text, "Two") || strings.Contains(text, "app:") {
				t.Errorf("%s with %s: %s", driver, source, text)
			}
		}
	}
}

// A member with a logger of the default level explains its arbiter's name, and a wait.
func TestMemberLogsWhatItsOperatorNeeds(t *testing.T) {
	t.Parallel()
	var log testlog.Buffer
	member, err := embed.Open(embed.Config{
		Join: []string{testport.Reserve(t)}, DataDir: t.TempDir(), Ephemeral: true, LeaveTimeout: time.Millisecond, ArbiterGrace: 10 * time.Second,
		Arbiter: arbiter.SQL(connect(t, "sqlite", sqliteFile(t)), fence.SQLite, "billing\r"), Logger: slog.New(slog.NewTextHandler(&log, nil)),
	})
	must(t, err)
	defer member.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	held, err := client.Hold(ctx, member.Client(), "outbox", client.WithClientID("predecessor"), client.WithWait(patience))
	must(t, err)
	go func() {
		for !strings.Contains(log.String(), "holder=predecessor") && ctx.Err() == nil {
			time.Sleep(20 * time.Millisecond)
		}
		_ = held.Release(ctx)
	}()
	must(t, client.Lead(ctx, member.Client(), "outbox", func(context.Context, int64) error { return nil }))
	if !strings.Contains(log.String(), "has control characters or outer spaces") {
		t.Errorf("no warning about the name:\n%s", &log)
	}
}

// checkOpenSQL has the checks that apply to each driver.
func checkOpenSQL(t *testing.T, driver, source string) {
	admin := connect(t, driver, source)
	execAll(t, admin, "DROP TABLE IF EXISTS raftlock_arbiter")
	inParallel(func(int) {
		_, _, err := closing(t, arbiter.OpenSQL(driver, source, "billing")).Load(t.Context())
		wantErr(t, err, nil)
	})
	arbitertest.Run(t, func(t *testing.T) arbitertest.Record {
		name := rand.Text()
		return arbitertest.Record{
			Open: func() arbiter.Store { return arbiter.OpenSQL(driver, source, name) },
			Delete: func() error {
				_, err := admin.Exec("DELETE FROM raftlock_arbiter WHERE name = '" + name + "'")
				return err
			},
		}
	})
}

func closing(t *testing.T, store arbiter.Store) arbiter.Store {
	t.Cleanup(func() { must(t, store.(io.Closer).Close()) })
	return store
}

// connectorFunc asks for the source at each login.
type connectorFunc struct {
	driver driver.Driver
	source func() string
}

func (c connectorFunc) Driver() driver.Driver { return c.driver }

func (c connectorFunc) Connect(context.Context) (driver.Conn, error) {
	return c.driver.Open(c.source())
}
