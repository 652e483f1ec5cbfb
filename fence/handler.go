package fence

import (
	"errors"
	"net/http"
	"strings"
)

// Header is the HTTP request header that carries the fencing token, as a decimal number.
const Header = "Fencing-Token"

// Handler returns a handler that calls next under [Guard.Do], with the token from the request's
// Fencing-Token header. Requests for the same resource are served one at a time. In these cases, it
// responds without calling next:
//
//	400 Bad Request          no token, several, or one that ParseToken refuses
//	412 Precondition Failed  a stale token: the caller has lost the lock, and must not try again with it
//	503 Service Unavailable  the request's context ended while it waited for its turn
//
// The function resource returns the name of the resource that a request refers to. It is called
// first, must be safe for concurrent use, and must not read the body. The guard retains each name,
// which matters if callers can choose them; see [Guard.Forget].
//
// A request has exclusive access to its resource until next returns, including while its body is
// read. Set the server's ReadTimeout, so that a slow sender cannot block a newer holder. Wrap reads
// as well as writes if the writes depend on them. next should read the token from the header with
// [ParseToken], and store it with the data, so that it survives a restart.
func (g *Guard) Handler(resource func(*http.Request) string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := resource(r)
		token, err := requestToken(r)
		if err == nil {
			err = g.Do(r.Context(), name, token, func() error {
				next.ServeHTTP(w, r)
				return nil
			})
		}
		switch {
		case err == nil:
		case errors.Is(err, ErrStale):
			http.Error(w, err.Error(), http.StatusPreconditionFailed)
		case errors.Is(err, ErrInvalidToken):
			http.Error(w, err.Error()+" in the header "+Header, http.StatusBadRequest)
		default:
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
}

// requestToken refuses several headers, of which another server might obey
// another one.
func requestToken(r *http.Request) (int64, error) {
	values := r.Header.Values(Header)
	if len(values) != 1 {
		return 0, invalidToken(strings.Join(values, ", "))
	}
	return ParseToken(values[0])
}
