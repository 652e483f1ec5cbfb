package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/pace"
)

func (s service) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /bills/{customer}/{order}", func(w http.ResponseWriter, r *http.Request) {
		order := r.PathValue("order")
		if len(order) > 256 || !utf8.ValidString(order) || strings.ContainsRune(order, 0) { // PostgreSQL could not store it
			http.Error(w, "invalid order", http.StatusBadRequest)
			return
		}
		number, err := s.bill(r.Context(), r.PathValue("customer"), order)
		switch {
		case err == nil:
			render(r.Context(), w, number)
		case errors.Is(err, client.ErrLockLost), errors.Is(err, fence.ErrStale):
			http.Error(w, "another instance took over: try again", http.StatusConflict)
		case errors.Is(err, client.ErrLockHeld):
			http.Error(w, "this customer is busy: try again", http.StatusConflict)
		case errors.Is(err, client.ErrInvalidArgument):
			http.Error(w, "invalid customer", http.StatusBadRequest)
		default: // an overload, or an outage of the locks, the database or the provider
			slog.Warn("billing failed", "path", r.URL.Path, "error", err)
			http.Error(w, "unavailable: try again later", http.StatusServiceUnavailable)
		}
	})
	return mux
}

// bill charges for an order, and returns the number of its bill. A customer's orders are charged
// one at a time, and their bills are numbered without gaps. After an error, it is safe to repeat.
func (s service) bill(ctx context.Context, customer, order string) (number int64, err error) {
	lock := "billing/customers/" + customer
	err = client.Do(ctx, s.locks, lock, func(ctx context.Context, token int64) error {
		err := s.fenced.Tx(ctx, lock, token, func(tx *sql.Tx) (err error) {
			number, err = findBill(ctx, tx, customer, order)
			return err
		})
		if err != nil || number > 0 { // a paid order has a number
			return err
		}
		idempotencyKey := url.PathEscape(customer) + "/" + url.PathEscape(order)
		if err := s.payments.charge(ctx, customer, order, idempotencyKey); err != nil {
			return err
		}
		return s.fenced.Tx(ctx, lock, token, func(tx *sql.Tx) (err error) {
			number, err = storeBill(ctx, tx, customer, order)
			return err
		})
	}, client.WithWait(10*time.Second))
	return number, err
}

// findBill returns the number of an order's bill, or 0 if it has none.
func findBill(ctx context.Context, tx *sql.Tx, customer, order string) (number int64, err error) {
	err = tx.QueryRowContext(ctx, "SELECT coalesce(max(number), 0) FROM bills WHERE customer = $1 AND order_id = $2", customer, order).Scan(&number)
	return number, err
}

func storeBill(ctx context.Context, tx *sql.Tx, customer, order string) (number int64, err error) {
	if err := tx.QueryRowContext(ctx, "SELECT coalesce(max(number), 0) + 1 FROM bills WHERE customer = $1", customer).Scan(&number); err != nil {
		return 0, err
	}
	_, err = tx.ExecContext(ctx, "INSERT INTO bills (customer, order_id, number) VALUES ($1, $2, $3)", customer, order, number)
	return number, err
}

// render stands for work that needs much CPU, such as making a PDF. In a traffic spike, pace
// keeps it from delaying the cluster's heartbeats and the renewals of locks.
func render(ctx context.Context, w http.ResponseWriter, number int64) {
	if err := pace.Wait(ctx); err != nil {
		http.Error(w, "too busy: try again later", http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "bill", number)
}
