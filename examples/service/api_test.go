package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

func TestBillingExcludesOthersUntilItsLockIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // virtual time; use this inner t
		cluster := testcluster.New(t, 3)
		hang := func(ctx context.Context, _ string, _ int64) error { <-ctx.Done(); return ctx.Err() }
		locks, first := cluster.Client(), make(chan int)
		go func() { first <- postBill(locks, hang) }()
		synctest.Wait() // the first request holds the lock

		if status := postBill(cluster.Client(), writeBill); status != http.StatusConflict {
			t.Errorf("the second instance answers %d", status)
		}
		locks.Cut()
		if status := <-first; status != http.StatusInternalServerError {
			t.Errorf("the first instance answers %d", status)
		}
	})
}

func postBill(locks client.RaftLockClient, bill billFunc) (status int) {
	answer := httptest.NewRecorder()
	apiHandler(locks, bill).ServeHTTP(answer, httptest.NewRequest("POST", "/bills/ada", nil))
	return answer.Code
}
