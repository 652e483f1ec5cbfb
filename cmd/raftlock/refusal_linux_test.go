package main

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
)

// A wait that loses its permission has an unknown outcome, so its error is ErrUnavailable too.
func TestWaiterThatLosesItsPermissionReportsNoOutage(t *testing.T) {
	t.Parallel()
	changed := make(chan struct{})
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0",
		Authorize: func(context.Context, access.Call) (access.Rights, error) {
			select {
			case <-changed:
				return access.Rights{Identity: "billing"}, nil
			default:
				return access.Rights{Identity: "billing", Lock: []string{"*"}, Changed: changed}, nil
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	f := &fleet{t: t, members: []*embed.Member{m}}
	held, err := client.Hold(t.Context(), f.client(), "a")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = held.Release(t.Context()) }()
	p := f.raftlock("lock", "a", "--", "true").start()
	eventually(t, "raftlock waits", func() bool { return f.waiters("a") == 1 })
	close(changed)
	if code := p.end(); code != exitFailed || !strings.HasPrefix(p.err.String(), "raftlock: permission denied") {
		t.Errorf("exit code %d: %s", code, &p.err)
	}
}

// A wait has lost its connection, and a limit refuses its repeat.
func TestLimitAfterALostAttemptIsNoOutage(t *testing.T) {
	refusal := errors.Join(client.ErrUnavailable, client.ErrRateLimit, client.ErrOutcomeUnknown)
	err := (&locking{name: "a"}).notAcquired(t.Context(), nil, refusal)
	if code := report(t.Context(), err, "raftlock lock", true, io.Discard); code != exitFailed {
		t.Errorf("exit code %d: %v", code, err)
	}
}

// The member has answered, so a monitor must not report an outage.
func TestStatusAndTopReportNoOutageAtALimit(t *testing.T) {
	t.Parallel()
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0",
		Authorize: func(context.Context, access.Call) (access.Rights, error) {
			return access.Rights{Identity: "billing", Limits: access.Limits{Connections: 2}}, nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	for range 2 { // they take both connections
		other, err := client.Dial(client.Config{Endpoints: []string{m.ClientAddr()}})
		noError(t, err)
		t.Cleanup(func() { _ = other.Close() })
		_, err = other.GetStatus(t.Context(), &client.GetStatusRequest{})
		noError(t, err)
	}
	for _, command := range []string{"status", "top"} {
		var out strings.Builder
		code := run(t.Context(), []string{command, "--endpoints", m.ClientAddr()}, &out, &out)
		if said := out.String(); code != exitFailed || !strings.Contains(said, "rate limited") || strings.Contains(said, "no answer") {
			t.Errorf("%s: exit code %d: %s", command, code, said)
		}
	}
}

func TestStatusAndTopReportNoOutageToAStranger(t *testing.T) {
	t.Parallel()
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0",
		Authorize: func(context.Context, access.Call) (access.Rights, error) { return access.Rights{}, nil },
	})
	noError(t, err)
	t.Cleanup(func() { _ = m.Close() })
	for _, command := range []string{"status", "top"} {
		var out strings.Builder
		code := run(t.Context(), []string{command, "--endpoints", m.ClientAddr()}, &out, &out)
		if said := out.String(); code != exitFailed || !strings.Contains(said, "permission denied") || strings.Contains(said, "no answer") {
			t.Errorf("%s: exit code %d: %s", command, code, said)
		}
	}
}

func TestOverlongNameIsAWrongCommandLine(t *testing.T) {
	t.Parallel()
	m, err := embed.Start(t.Context(), embed.Config{Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0"})
	noError(t, err)
	t.Cleanup(func() { _ = m.Close() })
	for _, command := range []string{"get", "ls", "watch", "release --force"} {
		var out strings.Builder
		args := append(strings.Fields(command), strings.Repeat("x", 5000), "--endpoints", m.ClientAddr())
		if code := run(t.Context(), args, &out, &out); code != exitUsage {
			t.Errorf("%s: exit code %d: %s", command, code, &out)
		}
	}
}

// The job does not run until somebody acts. So the message must name the record, and the remedy.
func TestOnceNamesTheRecordOfAnotherIdentity(t *testing.T) {
	t.Parallel()
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", DataDir: t.TempDir(), Standalone: true, ListenClient: "127.0.0.1:0",
		Authorize: func(context.Context, access.Call) (access.Rights, error) {
			return access.Rights{Identity: "billing", Lock: []string{"*"}, Look: []string{"*"}}, nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	f := &fleet{t: t, members: []*embed.Member{m}}
	outdated := map[string]string{"once_until": "2000-01-01T00:00:00.000Z"}
	if _, err := f.client().Acquire(t.Context(), &client.AcquireRequest{LockID: "job:done", ClientID: "member", TTL: time.Hour, Metadata: outdated}); err != nil {
		t.Fatal(err)
	}
	p := f.raftlock("once", "job", "--every", "1h", "--", "true")
	code, said := p.run(), p.err.String()
	if code != exitFailed || !strings.Contains(said, `"job:done"`) || !strings.Contains(said, "by force") || strings.Contains(said, "code:") {
		t.Errorf("exit code %d: %s", code, said)
	}
}
