package main

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestPageNeedsThePassword(t *testing.T) {
	for _, c := range []struct {
		password, user, given string
		want                  int
	}{
		{"demo", "admin", "demo", http.StatusOK},
		{"demo", "admin", "wrong", http.StatusUnauthorized},
		{"demo", "oncall", "demo", http.StatusUnauthorized},
		{"", "admin", "", http.StatusUnauthorized},
	} {
		request, answer := httptest.NewRequest("GET", "/locks", nil), httptest.NewRecorder()
		request.SetBasicAuth(c.user, c.given)
		requireLogin(c.password, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(answer, request)
		if answer.Code != c.want {
			t.Errorf("%+v gets status %d", c, answer.Code)
		}
	}
}
