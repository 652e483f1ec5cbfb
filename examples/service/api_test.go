package main

import (
	"context"
	"database/sql"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/testcluster"
)

func newService(t *testing.T, locks client.RaftLockClient) (service, *sql.DB) {
	_, db := createDatabase(t)
	s := service{locks, fence.NewDB(db, fence.SQLite, fence.SingleCommit()), mockProvider{}}
	if err := s.migrate(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s, db
}

func TestAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // virtual time; use this inner t
		cluster := testcluster.New(t, 3)
		locks := cluster.Client()
		s, _ := newService(t, locks)
		want := func(path string, status int, text string) {
			t.Helper()
			answer := httptest.NewRecorder()
			s.handler().ServeHTTP(answer, httptest.NewRequest("PUT", path, nil))
			if answer.Code != status || !strings.Contains(answer.Body.String(), text) {
				t.Errorf("%s gets %d %q", path, answer.Code, answer.Body)
			}
		}
		want("/bills/ada/a", http.StatusOK, "bill 1")
		want("/bills/ada/b", http.StatusOK, "bill 2")
		want("/bills/ada/a", http.StatusOK, "bill 1")
		want("/bills/"+strings.Repeat("x", 300)+"/a", http.StatusBadRequest, "invalid customer")
		for _, order := range []string{strings.Repeat("x", 300), "%ff", "%00"} {
			want("/bills/ada/"+order, http.StatusBadRequest, "invalid order")
		}

		err := client.Do(t.Context(), cluster.Client(), "billing/customers/bob", func(ctx context.Context, token int64) error {
			want("/bills/bob/a", http.StatusConflict, "busy")
			return s.fenced.Tx(ctx, "billing/customers/bob", token+1000, func(*sql.Tx) error { return nil })
		})
		if err != nil {
			t.Fatal(err)
		}
		want("/bills/bob/a", http.StatusConflict, "took over") // the database has seen a higher token

		locks.Cut()
		want("/bills/ada/c", http.StatusServiceUnavailable, "unavailable")
	})
}
