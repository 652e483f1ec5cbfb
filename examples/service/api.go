package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pace"
)

type billFunc func(ctx context.Context, customer string, token int64) error

// apiHandler bills a customer under that customer's lock.
func apiHandler(locks client.RaftLockClient, bill billFunc) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /bills/{customer}", func(w http.ResponseWriter, r *http.Request) {
		customer := r.PathValue("customer")
		err := client.Do(r.Context(), locks, "bills/"+customer, func(ctx context.Context, token int64) error {
			return bill(ctx, customer, token)
		}, client.WithWait(10*time.Second))
		switch {
		case err == nil:
			fmt.Fprintln(w, "billed")
		case errors.Is(err, client.ErrLockLost):
			http.Error(w, "billing was interrupted: check the result", http.StatusInternalServerError)
		case errors.Is(err, context.Canceled): // the caller has gone
			http.Error(w, "billing was cancelled", http.StatusServiceUnavailable)
		case errors.Is(err, client.ErrLockHeld):
			http.Error(w, "this customer is being billed", http.StatusConflict)
		case errors.Is(err, client.ErrInvalidArgument):
			http.Error(w, "invalid customer", http.StatusBadRequest)
		case errors.Is(err, client.ErrOverloaded):
			http.Error(w, "too busy: try again later", http.StatusServiceUnavailable)
		default: // an outage, a very busy host, or bill has failed
			slog.Warn("billing failed", "customer", customer, "error", err)
			http.Error(w, "billing did not finish", http.StatusServiceUnavailable)
		}
	})
	return mux
}

// writeBill stands for your work. It must stop when ctx ends: the lock may be lost. Send the
// token with each read and write, and let the database refuse smaller ones (see package fence).
// In a traffic spike, pace keeps it from delaying the cluster's heartbeats and the renewals of locks.
func writeBill(ctx context.Context, customer string, token int64) error {
	if err := pace.Wait(ctx); err != nil { // many requests can get their locks at once
		return err
	}
	slog.Info("billing begins", "customer", customer, "token", token)
	defer slog.Info("billing ends", "customer", customer)
	select {
	case <-time.After(500 * time.Millisecond):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
