package embed

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/raftlock/raftlock/internal/base/logname"
	"github.com/raftlock/raftlock/internal/serve/graceful"
)

// Run opens a member, calls fn, and closes the member when fn has returned. It is all that most services need:
//
//	cfg := embed.Config{Arbiter: arbiter.OpenSQL("pgx", os.Getenv("DATABASE_URL"), "billing")}
//	return embed.Run(ctx, cfg, func(ctx context.Context, member *embed.Member) error {
//		return client.Lead(ctx, member.Client(), "billing/outbox", sendMails)
//	})
//
// Environment variables fill the fields that cfg leaves empty: see [Config.FillFromEnv].
//
// fn is called at once, so your probes can answer before the cluster is up. [Member.Ready] tells when
// it is. Until then, calls wait while the instance counts down to a takeover. If the database or a running
// cluster is out of reach, Lead and jobs keep waiting, and other calls fail after a while, and say why.
//
// fn's context ends with ctx, or when the member fails. When ctx ends, the instance also hands its vote
// to another, as in [Member.Leave]. Its locks keep working while fn finishes its work. If all instances
// stop together, Run returns in the last voter only when fn has returned in all of them.
// Run also waits for a job's run, and for work under a lock that was told to stop, even in another goroutine.
// Their time counts from the end of ctx: see [Member.Close].
//
// Run returns the errors of fn, of the member and of Close. If ctx was canceled, and fn returns
// just that error, the shutdown was an ordinary one, and Run returns nil.
func Run(ctx context.Context, cfg Config, fn func(ctx context.Context, member *Member) error) (err error) {
	err = cfg.FillFromEnv()
	if fn == nil {
		err = errors.Join(err, errors.New("embed.Run: the function is nil"))
	}
	if err != nil {
		return (&assembly{Member: new(Member), cfg: &cfg}).cleanUp(err)
	}
	m, err := open(cfg, listenWhenResolved(ctx, logname.With(cfg.Logger, cfg.Name)))
	if err != nil {
		return err
	}

	working, stop := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		select {
		case <-working.Done():
			graceful.Begin(m.core)
		case <-m.Done():
			stop(m.Err())
		}
	})
	defer func() { // also after a panic
		stop(nil)
		err = errors.Join(err, m.Err(), m.Close())
		watcher.Wait()
	}()

	err = fn(working, m)
	if working.Err() != nil && isOnlyCancellation(err, context.Cause(working)) {
		return nil // m.Err is added above
	}
	return err
}

// isOnlyCancellation reports whether an error says nothing but that a context was canceled with that cause.
func isOnlyCancellation(err, cause error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(joined.Unwrap(), func(one error) bool { return !isOnlyCancellation(one, cause) })
	}
	return errors.Is(err, context.Canceled) || errors.Is(err, cause) && !errors.Is(cause, context.DeadlineExceeded)
}
