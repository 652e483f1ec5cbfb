package arbiter_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/fence"
)

// echoDriver fails with its source, as some drivers do if they cannot parse it.
type echoDriver struct{}

func (echoDriver) Open(source string) (driver.Conn, error) {
	return nil, fmt.Errorf("cannot open %q", source)
}

type sqliteDriver struct{ echoDriver }

func init() {
	sql.Register("echo", echoDriver{})
	sql.Register("renamed", &sqliteDriver{})
}

func TestOpenSQLRefusesBadArguments(t *testing.T) {
	const source = "postgres://app:hunter2@db/shop"
	for _, variable := range []string{"PGHOST", "PGPORT", "PGDATABASE", "PGUSER", "PGSERVICE", "PGOPTIONS"} {
		t.Setenv(variable, "")
	}
	for want, stores := range map[string][]arbiter.Store{
		`add import _ "github.com/jackc/pgx/v5/stdlib"`: {arbiter.OpenSQL("pgx", source, "billing")},
		`unknown SQL driver "postgresql"`:               {arbiter.OpenSQL("postgresql", source, "billing")},
		"not the name of a SQL driver":                  {arbiter.OpenSQL(source, "echo", "billing")},
		"looks like a data source name":                 {arbiter.OpenSQL("echo", "billing", source)},
		"data source name is empty":                     {arbiter.OpenSQL("echo", "", "billing"), arbiter.OpenSQL("renamed", " \r", "billing")},
		"is in quotes":                                  {arbiter.OpenSQL("echo", `"`+source+`"`, "billing"), arbiter.OpenSQL("echo", "'"+source+"'\r", "billing")},
		"the connector is nil":                          {arbiter.OpenSQLConnector(nil, "billing")},
		"InSchema wants a store":                        {arbiter.InSchema(nil, "app"), arbiter.InSchema(arbiter.Kubernetes("billing"), "app")},
		"SQLite has no schemas":                         {arbiter.InSchema(arbiter.OpenSQL("renamed", "a.db", "billing"), "app")},
		"invalid schema":                                {arbiter.InSchema(arbiter.OpenSQL("echo", source, "billing"), ""), arbiter.InSchema(arbiter.OpenSQL("echo", source, "billing"), "app\r")},
		"invalid name": {
			arbiter.OpenSQL("echo", source, ""), arbiter.OpenSQL("echo", source, "billing\r"), arbiter.OpenSQL("echo", source, " billing"),
			arbiter.OpenSQL("echo", source, "\uFEFFbilling"), arbiter.OpenSQLConnector(connector{&database{}}, "bill\ting"),
		},
		"name a file": {
			arbiter.OpenSQL("renamed", ":memory:", "billing"), arbiter.OpenSQL("renamed", "file::memory:?cache=shared", "billing"),
			arbiter.OpenSQL("renamed", "file:a?mode=memory", "billing"), arbiter.OpenSQL("renamed", "file:/a?vfs=memdb", "billing"),
			arbiter.OpenSQL("renamed", "file:?cache=private", "billing"),
		},
	} {
		for _, store := range stores {
			wantInvalid(t, store, want)
			if _, _, err := store.Load(t.Context()); strings.Contains(fmt.Sprint(err, store), "hunter2") {
				t.Errorf("%v shows the password: %v", store, err)
			}
			must(t, store.(io.Closer).Close())
		}
	}
}

func TestErrorsHaveNoSource(t *testing.T) {
	for _, source := range []string{"postgres://app:hunter2@db/shop", "host=db password='a\"hunter2'", "app:hunter2@tcp(db)/shop"} {
		_, _, err := arbiter.OpenSQL("echo", source, "billing").Load(t.Context())
		wantText(t, err, "cannot open the data source name")
	}
}

func TestLocationIdentifiesDatabaseAndRow(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	location := func(driver, source, name string) string {
		return arbiter.Describe(arbiter.OpenSQL(driver, source, name)).Location
	}
	seen := map[string]bool{"": true}
	for driver, groups := range map[string][][]string{
		"echo": {
			{"postgres://app:old@db/shop", "postgres://app:n@w@db/shop", "postgres://app:new@db/shop\r"},
			{"postgres://app:old@db/staging"}, {"postgres://app:old@other/shop"}, {"postgres://app@db/shop"}, {"postgres://ops@db/shop"},
			{"postgres://db:5432/shop?user=a@b&password=old", "postgres://db:5432/shop?user=a@b&password=new"},
			{"postgres://db:5432/staging?user=a@b&password=old"},
			{"host=db password=old dbname=shop", `host=db password='n \'w' dbname=shop`}, {"host=db password=old dbname=staging"},
			{"host=db options='-c a=b' dbname=shop password=old", "password=new  dbname=shop host=db options='-c a=b'"},
			{"host=a host=b"}, {"host=b host=a"},
			{"postgres://db/shop?sslmode=require&password=old&port=1", "postgres://db/shop?port=1&sslmode=require&password=new"},
			{"app:old@tcp(db)/shop?tls=true&loc=UTC", "app:n?w@tcp(db)/shop?loc=UTC&tls=true"},
			{"app:old@tcp(db:3306)/shop", "app:n?w@tcp(db:3306)/shop"}, {"app:old@tcp(db:3306)/staging"},
		},
		"renamed": {
			{"a.db", "./a.db?_txlock=immediate", "file:a.db", filepath.Join(dir, "a.db"), "file:" + filepath.ToSlash(dir) + "/a.db"},
			{"b.db"},
		},
	} {
		for _, same := range groups {
			want := location(driver, same[0], "billing")
			if seen[want] || want == location(driver, same[0], "orders") {
				t.Errorf("%s has the location %q of another record", same[0], want)
			}
			seen[want] = true
			for _, source := range same {
				if location(driver, source, "billing") != want {
					t.Errorf("%s and %s have different locations", source, same[0])
				}
			}
		}
	}
	for _, schema := range []string{"staging", "production"} {
		in := arbiter.Describe(arbiter.InSchema(arbiter.OpenSQL("echo", "postgres://app@db/shop", "billing"), schema)).Location
		if seen[in] {
			t.Errorf("the location ignores the schema %s", schema)
		}
		seen[in] = true
	}
	t.Chdir(t.TempDir())
	t.Setenv("PGPORT", "5433")
	if seen[location("renamed", "a.db", "billing")] || seen[location("echo", "postgres://app@db/shop", "billing")] {
		t.Error("the location ignores the working directory or PGPORT")
	}
}

func TestStoresDescribeThemselves(t *testing.T) {
	for i, tt := range []struct {
		store                  arbiter.Store
		local, located, warned bool
	}{
		{arbiter.OpenSQL("echo", "host=db", "billing"), false, true, false},
		{arbiter.OpenSQL("renamed", "a.db", "billing"), true, true, false},
		{arbiter.OpenSQLConnector(connector{&database{}}, "billing"), false, false, false},
		{arbiter.SQL(&sql.DB{}, fence.SQLite, "the bills"), true, false, false},
		{arbiter.SQL(&sql.DB{}, fence.MySQL, "billing\r"), false, false, true},
		{arbiter.SQL(&sql.DB{}, fence.PostgreSQL, "billing "), false, false, true},
	} {
		s := arbiter.Describe(tt.store)
		if !s.KeepsSecrets || s.Local != tt.local || (s.Location != "") != tt.located || (s.Warnings != nil) != tt.warned {
			t.Errorf("store %d: secrets %v, local %v, location %q, warnings %q", i, s.KeepsSecrets, s.Local, s.Location, s.Warnings)
		}
	}
	if arbiter.Describe(arbiter.Kubernetes("billing")).KeepsSecrets {
		t.Error("a Lease offers to keep secrets")
	}
}

// deafConnector ignores the context of a login, as lib/pq does.
type deafConnector struct {
	connector
	thaw chan struct{}
}

func (c deafConnector) Connect(ctx context.Context) (driver.Conn, error) {
	<-c.thaw
	return c.connector.Connect(ctx)
}

func (deafConnector) Close() error { return errors.New("the connector is the application's") }

func TestCallEndsAlthoughItsLoginHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		frozen := deafConnector{connector{&database{}}, make(chan struct{})}
		pool := sql.OpenDB(frozen)
		defer pool.Close()
		for _, store := range []arbiter.Store{arbiter.SQL(pool, fence.SQLite, "billing"), arbiter.OpenSQLConnector(frozen, "billing")} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, _, err := store.Load(ctx)
			cancel()
			wantText(t, err, "no connection to the database in time")
		}
		close(frozen.thaw)
		synctest.Wait()
		if inUse := pool.Stats().InUse; inUse != 0 {
			t.Errorf("%d late connections stay in use", inUse)
		}
	})
}
