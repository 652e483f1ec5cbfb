package httpserver

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// A request for port 80 names no port.
func TestLoopbackNamesNeedNoPort(t *testing.T) {
	for host, want := range map[string]int{
		"localhost": http.StatusNotFound, "127.0.0.1": http.StatusNotFound, "[::1]": http.StatusNotFound, "[::2]": http.StatusForbidden,
	} {
		answer := httptest.NewRecorder()
		onlyLocalNames(http.NotFoundHandler()).ServeHTTP(answer, &http.Request{Host: host})
		if answer.Code != want {
			t.Errorf("%s gets status %d, want %d", host, answer.Code, want)
		}
	}
}
