package embed

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/testutil/testwait"
)

func TestRunHandsOverWhileItsFunctionDrains(t *testing.T) {
	useCache(t)
	cfg := onlyArbiter(newDatabase(t))
	ctx, terminate := context.WithCancel(t.Context())
	defer terminate()
	var member *Member
	err := Run(ctx, cfg, func(ctx context.Context, m *Member) error {
		member = m
		if chans.IsClosed(m.Ready()) {
			t.Error("the function was called only after the bootstrap")
		}
		<-m.Ready()
		successor := startAll(t, cfg)[0]
		terminate()
		<-ctx.Done()
		testwait.Until(t, time.Minute, 10*time.Millisecond, "the hand-over", func() bool { return !m.IsMember() && successor.IsMember() })
		drained := client.Do(t.Context(), m.Client(), "drain", func(context.Context, int64) error { return nil })
		return errors.Join(drained, ctx.Err())
	})
	if err != nil || !chans.IsClosed(member.Done()) {
		t.Errorf("Run returns %v, and the member is closed: %v", err, chans.IsClosed(member.Done()))
	}
}

// failsOnce has no leader for the first Acquire. The second one waits until its context ends.
type failsOnce struct {
	client.Client
	hasFailed bool
	then      func()
}

func (f *failsOnce) Acquire(ctx context.Context, _ *client.AcquireRequest) (*client.AcquireResult, error) {
	if !f.hasFailed {
		f.hasFailed = true
		return nil, client.ErrLeaderUnavailable
	}
	f.then()
	return nil, ctx.Err()
}

func TestRunReportsWhatHasEndedIt(t *testing.T) {
	useCache(t)
	cfg := onlyArbiter(newDatabase(t))
	own, broken := errors.New("the work has failed"), errors.New("the member has failed")
	for name, c := range map[string]struct {
		fn   func(ctx context.Context, cancel func(), m *Member) error
		want error
	}{
		"an error":         {func(context.Context, func(), *Member) error { return own }, own},
		"an inner context": {func(context.Context, func(), *Member) error { return context.Canceled }, context.Canceled},
		"a signal": {func(ctx context.Context, cancel func(), _ *Member) error {
			cancel()
			return fmt.Errorf("lead: %w", ctx.Err())
		}, nil},
		"a failed drain": {func(ctx context.Context, cancel func(), _ *Member) error {
			cancel()
			return errors.Join(ctx.Err(), own)
		}, own},
		"a standby that has lacked a cluster": {func(ctx context.Context, cancel func(), m *Member) error {
			return client.Lead(ctx, &failsOnce{Client: m.Client(), then: cancel}, "leader", func(context.Context, int64) error { return own })
		}, nil},
		"a failed member": {func(ctx context.Context, _ func(), m *Member) error { m.fail(broken); <-ctx.Done(); return ctx.Err() }, broken},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		err := Run(ctx, cfg, func(ctx context.Context, m *Member) error { return c.fn(ctx, cancel, m) })
		if cancel(); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestVariablesFillOnlyEmptyFields(t *testing.T) {
	t.Setenv("RAFTLOCK_ZONE", "east")
	t.Setenv("RAFTLOCK_ARBITER_GRACE", "5m")
	cfg := Config{ArbiterGrace: time.Minute}
	if err := cfg.FillFromEnv(); err != nil || cfg.Zone != "east" || cfg.ArbiterGrace != time.Minute {
		t.Errorf("%q, %v, %v", cfg.Zone, cfg.ArbiterGrace, err)
	}
	if _, err := ConfigFromEnv(); !strings.Contains(fmt.Sprint(err), "sets no mode") {
		t.Errorf("ConfigFromEnv returns %v", err)
	}
	t.Setenv("RAFTLOCK_STANDALONE", "true")
	err := Run(t.Context(), Config{Arbiter: newDatabase(t)}, func(context.Context, *Member) error { return nil })
	if !strings.Contains(fmt.Sprint(err), "RAFTLOCK_STANDALONE") {
		t.Errorf("with a leftover variable, Run returns %v", err)
	}
}

func TestRunKeepsLocksWorkingWhileAnotherInstanceDrains(t *testing.T) {
	useCache(t)
	cfg := onlyArbiter(newDatabase(t))
	cfg.LeaveTimeout = 2 * time.Second
	ctx, terminate := context.WithCancel(t.Context())
	defer terminate()
	members, ended := make(chan *Member, 2), make(chan error, 2)
	for range 2 {
		go func() {
			ended <- Run(ctx, cfg, func(ctx context.Context, m *Member) error {
				<-m.Ready()
				members <- m
				<-ctx.Done()
				if m.Leave(); m.IsMember() {
					return nil
				}
				return client.Do(t.Context(), m.Client(), "drain", func(context.Context, int64) error {
					<-time.After(2 * cfg.LeaveTimeout) // the work, which outlasts the last voter's own shutdown
					return client.Do(t.Context(), m.Client(), "late", func(context.Context, int64) error { return nil })
				})
			})
		}()
	}
	first, second := <-members, <-members
	testwait.Until(t, time.Minute, 10*time.Millisecond, "two voters", func() bool { return first.IsMember() && second.IsMember() })
	terminate()
	if err := errors.Join(<-ended, <-ended); err != nil {
		t.Error(err)
	}
}
