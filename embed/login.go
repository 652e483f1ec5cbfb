package embed

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/raftlock/raftlock/access"
)

// BehindLogin wraps StatusHandler, APIHandler or ProtectMetrics so that your own login
// authenticates their callers. user returns the name of the logged-in user, or "" to reject the
// request with status 403. It must be safe for concurrent use, and must not trust a header that the
// sender can set. An open status page reconnects every 10 s, so it stops updating after a logout.
//
// The name is used instead of a client certificate, and the check for TLS is
// skipped, so your server must secure the connection. Config.Authorize receives the name as
// [access.Call.Name]. Without Authorize, every user can see and take every lock. No user name
// grants the privileges of the cluster secret.
//
// Only requests through the returned handler are affected.
func BehindLogin(handler http.Handler, user func(*http.Request) string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handler.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), loginKey{}, login(func() string { return user(r) }))))
	})
}

type loginKey struct{}

// login asks the host for the sender of one request.
type login func() string

func (l login) user() (string, error) {
	name := l()
	if name == "" {
		return "", errors.New("you are not logged in")
	}
	if err := (&access.Rights{Identity: name}).Validate(); err != nil {
		return "", fmt.Errorf("the name from the login cannot be used: %w", err)
	}
	return name, nil
}
