package guard

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/pb"
)

// hangingLog takes no line until it is closed.
type hangingLog chan struct{}

func (l hangingLog) Enabled(context.Context, slog.Level) bool { return true }
func (l hangingLog) WithAttrs([]slog.Attr) slog.Handler       { return l }
func (l hangingLog) WithGroup(string) slog.Handler            { return l }

func (l hangingLog) Handle(context.Context, slog.Record) error {
	<-l
	return nil
}

// countingReleases counts the releases that reach the member.
type countingReleases struct {
	backend.Backend
	made atomic.Int64
}

func (c *countingReleases) Release(context.Context, backend.Caller, *client.ReleaseRequest) (*client.ReleaseResult, error) {
	c.made.Add(1)
	return &client.ReleaseResult{Released: true}, nil
}

// No budget counts a call whose caller has left. So such calls must not stay in a hanging audit log.
func TestCallsDoNotPileUpInTheAuditLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls = 1000
		log, locks := make(hangingLog), new(countingReleases)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		ctx, err := NewGate(nil, slog.New(log)).Admit(ctx, Call{Call: access.Call{Method: pb.RaftLock_Release_FullMethodName}})
		if err != nil {
			t.Fatal(err)
		}
		var refused atomic.Int64
		for range calls {
			go func() {
				if _, err := NewClient(locks).Release(ctx, &client.ReleaseRequest{Force: true}); errors.Is(err, client.ErrUnavailable) {
					refused.Add(1)
				}
			}()
		}
		<-ctx.Done()
		synctest.Wait()
		stayed := calls - refused.Load()
		close(log)
		synctest.Wait()
		if made := locks.made.Load(); stayed > calls/10 || made != stayed {
			t.Errorf("%d calls have stayed in the audit log, and %d were made", stayed, made)
		}
	})
}

// A call can wait for the audit log. Its caller may have lost the permission by then.
func TestForceThatIsRevokedInTheAuditLogIsNotMade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, locks, changed := make(hangingLog), new(countingReleases), make(chan struct{})
		gate := NewGate(func(context.Context, access.Call) (access.Rights, error) {
			if chans.IsClosed(changed) {
				return access.Rights{Identity: "ada"}, nil
			}
			return access.Rights{Identity: "ada", Force: []string{"*"}, Changed: changed}, nil
		}, slog.New(log))
		ctx, err := gate.Admit(t.Context(), Call{Call: access.Call{Method: pb.RaftLock_Release_FullMethodName, Lock: "a"}, Force: true})
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Second, func() { close(changed) })
		time.AfterFunc(time.Minute, func() { close(log) })
		_, err = NewClient(locks).Release(ctx, &client.ReleaseRequest{LockID: "a", Force: true})
		if made := locks.made.Load(); made != 0 || !errors.Is(err, client.ErrPermissionDenied) {
			t.Errorf("%d releases were made, and the error is %v", made, err)
		}
	})
}

// The allowance of refusals grows with time and with the names. It does not bound those that stay.
func TestRefusalsDoNotPileUpInTheAuditLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls = 1000
		log := make(hangingLog)
		gate := NewGate(byAddress(access.Limits{}), slog.New(log))
		var running atomic.Int64
		for range calls {
			running.Add(1)
			go func() {
				defer running.Add(-1)
				admitted(gate, "eve", "/no/Rule", 1)
			}()
			time.Sleep(time.Second)
		}
		stayed := int(running.Load())
		close(log)
		synctest.Wait()
		if skipped, ok := gate.accounts.refusal("eve"); stayed > calls/2 || !ok || skipped != calls-stayed {
			t.Errorf("%d calls have stayed. The next line is written: %t. It tells of %d others", stayed, ok, skipped)
		}
	})
}

func TestRevokedCallsEndWhileTheAuditLogHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, member := make(hangingLog), new(leaderless)
		remote, err := NewRemote(t.Context(), revokingAfter(time.Second, slog.New(log)), member, Call{})
		if err != nil {
			t.Fatal(err)
		}
		scrape, stop, err := remote.WhileMaySeeCounts(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer stop()
		time.AfterFunc(time.Minute, func() { close(log) })
		var scrapeEnded error
		read := make(chan struct{})
		time.AfterFunc(2*time.Second, func() { scrapeEnded = context.Cause(scrape); close(read) })
		_, err = remote.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "web"})
		if <-read; !errors.Is(scrapeEnded, client.ErrPermissionDenied) || !errors.Is(err, client.ErrPermissionDenied) {
			t.Errorf("the scrape ends with %v, and the try with %v", scrapeEnded, err)
		}
	})
}

// The end of a call cancels Authorize. Its error then refuses nothing.
func TestGrantDuringAuthorizeIsNotLoggedAsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		changed := make(chan struct{})
		time.AfterFunc(time.Second, func() { close(changed) })
		gate := NewGate(func(ctx context.Context, _ access.Call) (access.Rights, error) {
			if chans.IsClosed(changed) { // a slow lookup
				<-ctx.Done()
			}
			return access.Rights{Identity: "ada", Lock: []string{"*"}, Changed: changed}, ctx.Err()
		}, slog.New(slog.NewTextHandler(&log, nil)))
		ctx, err := gate.Admit(t.Context(), Call{Call: access.Call{Method: acquire, Lock: "a"}})
		if err == nil {
			_, err = NewClient(new(leaderless)).Acquire(ctx, 0, &client.AcquireRequest{LockID: "a", ClientID: "web"})
		}
		if err != nil || log.Len() > 0 {
			t.Errorf("the error is %v, and the audit log has %q", err, log.String())
		}
	})
}

func TestRefusalsCannotFillTheAuditLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		g := NewGate(byAddress(access.Limits{}), slog.New(slog.NewTextHandler(&log, nil)))
		admitted(g, "noisy", "/no/Rule", 1000)
		admitted(g, "quiet", "/no/Rule", 1)
		time.Sleep(time.Second)
		admitted(g, "noisy", "/no/Rule", 1)
		for words, want := range map[string]int{"identity=noisy": 101, "identity=quiet": 1, "not_logged_before=900": 1} {
			if got := strings.Count(log.String(), words); got != want {
				t.Errorf("%d lines have %s, want %d", got, words, want)
			}
		}
	})
}

// lastCaller notes who has asked for a release.
type lastCaller struct {
	backend.Backend
	by backend.Caller
}

func (l *lastCaller) Release(_ context.Context, by backend.Caller, _ *client.ReleaseRequest) (*client.ReleaseResult, error) {
	l.by = by
	return &client.ReleaseResult{Released: true}, nil
}

func TestForcedReleaseSaysWhereItCameFrom(t *testing.T) {
	for from, want := range map[string]string{"@": "local", "10.0.0.7:4000": "10.0.0.7:4000"} {
		log, locks := new(bytes.Buffer), new(lastCaller)
		call := Call{Call: access.Call{Method: pb.RaftLock_Release_FullMethodName, Lock: "a", From: from}, Force: true}
		ctx, err := NewGate(nil, slog.New(slog.NewTextHandler(log, nil))).Admit(t.Context(), call)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := NewClient(locks).Release(ctx, &client.ReleaseRequest{LockID: "a", Force: true}); err != nil {
			t.Fatal(err)
		}
		if locks.by.Address != want || !strings.Contains(log.String(), " from="+want+" ") {
			t.Errorf("want %q, but the member is told %q, and the audit log has:\n%s", want, locks.by.Address, log)
		}
	}
}
