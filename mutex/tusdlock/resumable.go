package tusdlock

import (
	"context"
	"net/http"

	"github.com/tus/tusd/v2/pkg/handler"
)

// Resumable wraps tusd's handler, so that a request gets 503 if its lock is lost, or is about to expire in
// an outage. tus clients then resume the upload. Without it, tusd answers with 400, and they give up.
// A request that is replaced by another one for the same upload still gets 400, so that only the new one goes on.
func Resumable(tusd http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithCancelCause(r.Context())
		defer cancel(nil)
		interrupt := func() { cancel(handler.ErrServerShutdown) } // tusd reads no body after this cause, and answers with it
		tusd.ServeHTTP(w, r.WithContext(context.WithValue(ctx, interruptKey{}, interrupt)))
	})
}

// interruptKey is the context's key of the function that ends a request with 503.
type interruptKey struct{}
