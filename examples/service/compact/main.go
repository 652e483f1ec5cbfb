// Command compact is the whole service in the documentation of package raftlock.
// It needs the DATABASE_URL of a PostgreSQL database.
package main

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/fence"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cfg := embed.Config{Arbiter: arbiter.OpenSQL("pgx", os.Getenv("DATABASE_URL"), "billing")}
	if err := embed.Run(ctx, cfg, serve); err != nil {
		log.Fatal(err)
	}
}

// serve runs until ctx ends. Locks keep working until it returns.
func serve(ctx context.Context, member *embed.Member) error {
	db, err := sql.Open("pgx", os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer db.Close()
	db.SetMaxOpenConns(20)
	fenced := fence.NewDB(db, fence.PostgreSQL)
	if err := migrate(ctx, member.Client(), fenced); err != nil {
		return err
	}

	mux := http.NewServeMux()
	mux.Handle("GET /ready", member.ReadinessHandler()) // never use it as a liveness probe
	mux.Handle("POST /bills/{customer}", addBill(member.Client(), fenced))
	server := &http.Server{Addr: cmp.Or(os.Getenv("LISTEN"), ":8080"), Handler: mux, ReadHeaderTimeout: time.Minute}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	draining, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	return server.Shutdown(draining)
}

// migrate creates the tables, on one replica at a time.
func migrate(ctx context.Context, locks client.RaftLockClient, fenced *fence.DB) error {
	return client.Do(ctx, locks, "billing/schema", func(ctx context.Context, token int64) error {
		if err := fenced.CreateTable(ctx); err != nil {
			return err
		}
		return fenced.Tx(ctx, "billing/schema", token, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS bill_numbers (customer TEXT, number BIGINT)")
			return err
		})
	})
}

// addBill numbers each customer's bills without gaps.
func addBill(locks client.RaftLockClient, fenced *fence.DB) http.HandlerFunc {
	const insert = `INSERT INTO bill_numbers SELECT $1, coalesce(max(number), 0) + 1
		FROM bill_numbers WHERE customer = $1 RETURNING number`
	return func(w http.ResponseWriter, r *http.Request) {
		customer := r.PathValue("customer")
		lock := "billing/customers/" + customer
		var number int64
		err := client.Do(r.Context(), locks, lock, func(ctx context.Context, token int64) error {
			// Tx checks the token, so a holder that has lost the lock cannot write after the next one.
			return fenced.Tx(ctx, lock, token, func(tx *sql.Tx) error {
				return tx.QueryRowContext(ctx, insert, customer).Scan(&number)
			})
		}, client.WithWait(5*time.Second))
		switch {
		case err == nil:
			fmt.Fprintln(w, "bill", number)
		case errors.Is(err, client.ErrLockLost), errors.Is(err, fence.ErrStale):
			http.Error(w, "the lock was lost: check whether the bill exists", http.StatusInternalServerError)
		case errors.Is(err, client.ErrLockHeld): // the function has not run
			http.Error(w, "this customer is busy: try again", http.StatusConflict)
		case errors.Is(err, client.ErrInvalidArgument):
			http.Error(w, "invalid customer", http.StatusBadRequest)
		default: // an overload, or an outage of the locks or the database
			log.Print(err)
			http.Error(w, "unavailable: check whether the bill exists", http.StatusServiceUnavailable)
		}
	}
}
