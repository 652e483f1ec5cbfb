package main

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

func TestOnlyUndeliveredRequestsAreRetried(t *testing.T) {
	rt := newRouter(new(http.Transport))
	defer rt.transport.CloseIdleConnections()
	listen := func(handle http.HandlerFunc) string {
		server := httptest.NewServer(handle)
		t.Cleanup(server.Close)
		return server.Listener.Addr().String()
	}
	never := func() bool { return false }
	gone := testport.Reserve(t)
	refuses := listen(func(w http.ResponseWriter, r *http.Request) { rt.route(w, r, nil, never) })
	crashes := listen(func(w http.ResponseWriter, r *http.Request) { accept(w, r); panic(http.ErrAbortHandler) })
	owns := listen(func(w http.ResponseWriter, r *http.Request) { new(service).upload(w, r, new(lease)) })
	for _, c := range []struct {
		size   int
		owners []string
		want   string
	}{
		{1000, []string{gone, refuses, owns}, "got 1000 bytes"},
		{1000, []string{crashes, owns}, "may have taken effect"},
		{0, []string{crashes, owns}, "may have taken effect"},
	} {
		w, owners, want := httptest.NewRecorder(), c.owners, c.want
		rt.route(w, httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(make([]byte, c.size))), func(context.Context) (h group.Holder, _ error) {
			h.Metadata, owners = map[string]string{"address": owners[0]}, owners[1:]
			return h, nil
		}, never)
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("got %q, want %q", w.Body, want)
		}
	}
}
