package main

import (
	"database/sql"
	"io"
	"path/filepath"
	"strings"
	"testing"
)

func TestReplicasCannotGetTheirOwnDatabasesByMistake(t *testing.T) {
	for _, c := range []struct{ url, kubernetes, driver, problem string }{
		{url: "", problem: "set DATABASE_URL"},
		{url: "sqlite:billing.db", kubernetes: "10.0.0.1", problem: "separate lock cluster"},
		{url: "sqlite:billing.db", driver: "sqlite"},
		{url: "postgres://db/billing", kubernetes: "10.0.0.1", driver: "pgx"},
		{url: "host=db dbname=billing", driver: "pgx"},
	} {
		t.Setenv("KUBERNETES_SERVICE_HOST", c.kubernetes)
		driver, _, _, err := parseDatabaseURL(c.url)
		if driver != c.driver || err != nil && !strings.Contains(err.Error(), c.problem) {
			t.Errorf("%+v gets the driver %q and the error %v", c, driver, err)
		}
	}
}

func TestOpenTransactionDoesNotBlockTheArbiter(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "") // CI may run in a pod
	driver, source, _, err := parseDatabaseURL("sqlite:" + filepath.Join(t.TempDir(), "billing.db"))
	if err != nil {
		t.Fatal(err)
	}
	db, err := sql.Open(driver, source)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	tx, err := db.Begin() // it takes the write lock
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	store := lockConfig(driver, source).Arbiter
	defer store.(io.Closer).Close()
	if err := store.Swap(t.Context(), "", []byte("record")); err != nil {
		t.Error(err)
	}
	if url := "postgres://db/billing"; arbiterSource(url) != url {
		t.Errorf("with PostgreSQL, the arbiter is in %s", arbiterSource(url))
	}
}
