package embed_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
)

// The first start needs all members. While one is missing, everything that an operator
// looks at names it, with its address and the reason.
func TestFirstStartNamesWhoIsMissing(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1", "n2", "n3")
	_ = s.held["n3"].Close() // nobody listens there
	delete(s.held, "n3")
	m := s.open("n1")
	s.open("n2")
	want := "waits for n3 (" + s.addrs["n3"] + ": connection refused)"
	ctx := t.Context()

	var health *client.HealthStatus
	eventually(t, "health says "+want, func() bool {
		var err error
		health, err = m.Client().Health(ctx, &client.HealthRequest{})
		return errors.Is(err, client.ErrUnavailable) && strings.HasSuffix(health.Message, want)
	})
	status, err := m.Client().GetStatus(ctx, &client.GetStatusRequest{})
	if err != nil || status.RaftStatus.NodeID != "n1" || status.Health.Message != health.Message {
		t.Errorf("status: %+v, %v", status, err)
	}
	answer := httptest.NewRecorder()
	m.HealthHandler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/", nil))
	if got := answer.Body.String(); answer.Code != http.StatusServiceUnavailable || !strings.Contains(got, want) {
		t.Errorf("health over HTTP: %d %q", answer.Code, got)
	}
	eventually(t, "a call says "+want, func() bool {
		brief, cancel := context.WithTimeout(ctx, 10*time.Millisecond) // may be over before the call begins
		defer cancel()
		_, err := m.Client().Acquire(brief, &client.AcquireRequest{LockID: "a", ClientID: "c"})
		return err != nil && strings.Contains(err.Error(), want)
	})
	eventually(t, "the log says for whom n1 waits", func() bool {
		return s.log.says("waits for another member", "peer=n3", "address="+s.addrs["n3"], "connection refused")
	})
}

func TestStartNamesWhoIsMissing(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1", "n2")
	_ = s.held["n2"].Close() // nobody listens there
	delete(s.held, "n2")
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		eventually(t, "the member waits", func() bool { return s.log.says("waits for another member") })
	}()
	m, err := embed.Start(ctx, s.config("n1"))
	if err == nil {
		_ = m.Close()
		t.Fatal("started")
	}
	if want := "waits for n2 (" + s.addrs["n2"] + ": connection refused)"; !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), want) {
		t.Errorf("the error does not say %q: %v", want, err)
	}
}
