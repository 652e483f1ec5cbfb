package httpserver

import (
	"crypto/rand"
	"crypto/subtle"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"

	"github.com/raftlock/raftlock/internal/base/connlimit"
)

// ListenPrivate serves handler on the loopback interface, only to those who know the address that
// it returns. Port 0 picks one.
//
// The key is in the path, because a browser would send a cookie to every port of this machine.
func ListenPrivate(port uint16, handler http.Handler) (address string, stop func(), _ error) {
	l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(int(port))))
	if err != nil {
		return "", nil, err
	}
	key, log := rand.Text(), slog.New(slog.DiscardHandler)
	server := newHTTPServer(requireKey(key, handler), log)
	server.MaxHeaderBytes = MaxPageHeaders
	return "http://" + l.Addr().String() + "/" + key + "/", serveOn(server, connlimit.NewSide(l, log)), nil
}

func requireKey(key string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Referrer-Policy", "no-referrer")
		hasKey := subtle.ConstantTimeCompare([]byte(strings.Trim(r.URL.Path, "/")), []byte(key)) == 1
		if !hasKey || isForeign(r) {
			http.Error(w, "access key missing or invalid: open the full URL that raftlock ui printed", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isForeign reports whether another web page has caused a request. That page may have pointed its
// own name at this machine. The port may differ, as it does behind an SSH tunnel.
func isForeign(r *http.Request) bool {
	site, origin := r.Header.Get("Sec-Fetch-Site"), r.Header.Get("Origin")
	return !namesLoopback(r.Host) ||
		site != "" && site != "none" && site != "same-origin" ||
		origin != "" && origin != "http://"+r.Host
}
