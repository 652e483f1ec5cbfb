package main

import (
	"database/sql"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/testcluster"
	_ "modernc.org/sqlite"
)

func TestEachErrorHasItsAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "db"))
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		cluster, fenced := testcluster.New(t, 1), fence.NewDB(db, fence.SQLite)
		locks := cluster.Client()
		if err := migrate(t.Context(), locks, fenced); err != nil {
			t.Fatal(err)
		}
		want := func(customer string, status int, text string) {
			t.Helper()
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", nil)
			r.SetPathValue("customer", customer)
			addBill(locks, fenced)(w, r)
			if w.Code != status || !strings.Contains(w.Body.String(), text) {
				t.Errorf("got %d %q, want %d %q", w.Code, w.Body, status, text)
			}
		}
		want("ada", http.StatusOK, "bill 1")
		want("ada", http.StatusOK, "bill 2")
		want("\x00", http.StatusBadRequest, "invalid")

		held, err := client.Hold(t.Context(), cluster.Client(), "billing/customers/bob")
		if err != nil {
			t.Fatal(err)
		}
		defer held.Release(t.Context())
		want("bob", http.StatusConflict, "busy")

		if _, err := db.Exec("UPDATE raftlock_fences SET token = 2 * token"); err != nil { // as if a later holder had written
			t.Fatal(err)
		}
		want("ada", http.StatusInternalServerError, "lost")

		locks.Cut()
		want("eve", http.StatusServiceUnavailable, "unavailable")
	})
}
