package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"os"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/schedule"
)

const (
	poolSize = 4
	step     = 200 * time.Millisecond // between two events or attempts of one command
)

func (s *service) do(ctx context.Context, command, argument string) error {
	switch command {
	case "probe":
		s.probe(ctx)
	case "hold":
		s.contend(ctx, argument, s.ttl, -1)
	case "hold-long":
		s.contend(ctx, argument, 2*s.ttl, -1)
	case "share":
		s.contend(ctx, argument, s.ttl, 2)
	case "do":
		return client.Do(ctx, s.locks, argument, func(_ context.Context, token int64) error {
			s.note(time.Now(), "ran", argument, token)
			return nil
		})
	case "lead":
		opts := []client.HoldOption{client.WithTTL(s.ttl)}
		if argument == "plainly" {
			opts = nil
		}
		return client.Lead(ctx, s.locks, "leader", func(ctx context.Context, token int64) error {
			for at := time.Now(); ctx.Err() == nil; at = time.Now() {
				s.note(at, "holds", "leader", token)
				pause(ctx)
			}
			return nil
		}, opts...)
	case "exit":
		os.Exit(0)
	case "status":
		s.reportStatus(ctx)
	case "exhaust":
		s.exhaustPool(ctx, argument == "forever")
	case "certificate":
		return s.useCertificateOf(argument)
	case "job":
		return s.runJob(ctx, argument)
	case "once":
		return s.runOnce(ctx, cmp.Or(argument, "once"))
	case "fenced-job":
		return s.runFencedJob(ctx, argument)
	case "pause":
		defer func() { s.note(time.Now(), "paused", argument, 0) }()
		return schedule.Pause(ctx, s.locks, argument)
	case "resume":
		return schedule.Resume(ctx, s.locks, argument)
	default:
		return fmt.Errorf("unknown command %q", command)
	}
	return nil
}

// pause reports whether ctx is still alive after one step.
func pause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(step):
		return true
	}
}

// probe asks for a new lock until it gets one.
func (s *service) probe(ctx context.Context) {
	for ok := true; ok; ok = pause(ctx) {
		lock, asked := "probe/"+rand.Text(), time.Now()
		attempt, cancel := context.WithTimeout(ctx, 3*time.Second)
		held, err := client.Hold(attempt, s.locks, lock, client.WithTTL(s.ttl))
		cancel()
		if err == nil {
			s.note(asked, "asked", lock, held.Token())
			s.note(time.Now(), "granted", lock, held.Token())
			s.release(held)
			s.note(time.Now(), "probed", lock, held.Token())
			return
		}
	}
}

// contend takes a lock again and again. It holds it for a number of steps, or as long as it can if
// that is negative.
func (s *service) contend(ctx context.Context, lock string, ttl time.Duration, steps int) {
	for ok := true; ok; ok = pause(ctx) {
		held, err := client.Hold(ctx, s.locks, lock, client.WithTTL(ttl))
		if err != nil {
			continue
		}
		for n := 0; n != steps; n++ {
			at := time.Now() // before the check, so the event is true however late it is written
			if err := held.Err(); err != nil {
				s.note(at, "lost", lock, held.Token())
				break
			}
			if s.note(at, "holds", lock, held.Token()); !pause(ctx) {
				break
			}
		}
		s.release(held)
	}
}

func (s *service) release(held *client.Held) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_ = held.Release(ctx) // otherwise it expires
}

// reportStatus notes each change of the instance's role, and of how many more voters may fail.
func (s *service) reportStatus(ctx context.Context) {
	lastRole, lastTolerance := "", 0
	for ok := true; ok; ok = pause(ctx) {
		m := s.member.Metrics(ctx)
		role := m.Instance.Role
		if !m.Ready {
			role = "unready"
		} else if m.Raft.IsLeader {
			role = "leader"
		}
		if role != lastRole || m.Instance.FailureTolerance != lastTolerance {
			lastRole, lastTolerance = role, m.Instance.FailureTolerance
			s.note(time.Now(), "is", role, int64(lastTolerance))
		}
	}
}

// exhaustPool takes every connection that it can get, and keeps it. When the pool has had none
// for a second, it stops asking, unless forever is set.
func (s *service) exhaustPool(ctx context.Context, forever bool) {
	for {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		conn, err := s.db.Conn(attempt)
		cancel()
		if err == nil {
			defer conn.Close()
		} else if s.db.Stats().InUse == poolSize || ctx.Err() != nil {
			break
		}
	}
	s.note(time.Now(), "exhausted", "", 0)
	for forever && pause(ctx) {
		if conn, err := s.db.Conn(ctx); err == nil {
			defer conn.Close()
		}
	}
	<-ctx.Done()
}

// runJob runs a job for every second, also for those that it has missed.
func (s *service) runJob(ctx context.Context, name string) error {
	return s.everySecond(ctx, name, func(_ context.Context, due time.Time, _ int64) error {
		s.note(time.Now(), "ran", name, due.Unix())
		return nil
	})
}

// runFencedJob is runJob, but notes only the runs that commit through package fence.
func (s *service) runFencedJob(ctx context.Context, name string) error {
	db, err := sql.Open("pgx", os.Getenv("DATABASE"))
	if err != nil {
		return err
	}
	defer db.Close()
	fenced := fence.NewDB(db, fence.PostgreSQL, fence.WithTable("fences_"+os.Getenv("ARBITER"))) // deployments share the database
	if err := fenced.CreateTable(ctx); err != nil {
		return err
	}
	return s.everySecond(ctx, name, func(ctx context.Context, due time.Time, token int64) error {
		ran, err := fenced.Once(ctx, name, token, due, func(*sql.Tx) error { return nil })
		if ran {
			s.note(time.Now(), "ran", name, due.Unix())
		} else {
			s.note(time.Now(), "failed", fmt.Sprint(name, " has not committed: ", err), due.Unix())
		}
		return err
	})
}

func (s *service) everySecond(ctx context.Context, name string, fn schedule.Func) error {
	return schedule.Run(ctx, s.locks, name, "@every 1s", fn, schedule.WithCatchUp(schedule.All), schedule.WithDrain(time.Minute), schedule.WithLock(client.WithTTL(s.ttl)))
}

func (s *service) runOnce(ctx context.Context, name string) error {
	_, err := client.Once(ctx, s.locks, name, 24*time.Hour, func(context.Context, int64) error {
		s.note(time.Now(), "ran", name, 0)
		return nil
	}, client.WithTTL(s.ttl))
	s.note(time.Now(), "returned", name, 0)
	return err
}
