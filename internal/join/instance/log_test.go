package instance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// logBook keeps the lines of instances, without what differs from run to run.
type logBook struct {
	mu    sync.Mutex
	lines []string
}

func (b *logBook) Write(line []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lines = append(b.lines, strings.TrimSpace(string(line)))
	return len(line), nil
}

// take returns the new lines, sorted.
func (b *logBook) take() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer func() { b.lines = nil }()
	return strings.Join(slices.Sorted(slices.Values(b.lines)), "\n")
}

func (b *logBook) attach(cfg *Config) {
	cfg.Node.Logger = slog.New(slog.NewTextHandler(b, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if slices.Contains([]string{"level", "msg", "role", "action", "error"}, a.Key) {
			return a
		}
		return slog.Attr{}
	}}))
}

func TestLogOfACleanRollout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, book := newSite(t, "a", "b", "c"), new(logBook)
		var all []*Instance
		for _, host := range []string{"a", "b", "c"} {
			all = append(all, s.start(host, book.attach))
			time.Sleep(3 * time.Second)
		}
		s.init(all[0], 3)
		for i, old := range all {
			old.Leave()
			s.check(old.Close())
			time.Sleep(5 * time.Second)
			in, err := s.open(old.cfg.Host, old.cfg.Disk.(*memoryDisk), book.attach)
			s.check(err)
			all[i] = in
			time.Sleep(3 * time.Second)
		}
		if log := book.take(); strings.Contains(log, "WARN") {
			t.Errorf("the first start and the restarts warn:\n%s", log)
		}

		for i, old := range all {
			all[i] = s.start(fmt.Sprint("new", i), book.attach)
			time.Sleep(2 * time.Second)
			leaders, transfer := 1, "" // the new instance names its first leader
			if old.Node().IsLeader() {
				leaders, transfer = 4, "\nlevel=INFO msg=voters action=transfer"
			}
			old.Leave()
			s.check(old.Close())
			time.Sleep(3 * time.Second)
			for _, in := range all {
				if _, warnings := in.standing(); len(warnings) > 0 {
					t.Errorf("the page warns of %q", warnings)
				}
			}
			const leader = "level=INFO msg=\"leader elected\"\n"
			want := strings.Repeat(leader, leaders) + `level=INFO msg=role role=client
level=INFO msg=role role=member
level=INFO msg=voters action=add
level=INFO msg=voters action=remove` + transfer
			if got := book.take(); got != want && (transfer == "" || got != leader+want) { // the old leader may hear its successor
				t.Errorf("the log of a replacement is\n%s\nwant\n%s", got, want)
			}
		}
	})
}

func TestLastingOutageWarns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, book := newSite(t), new(logBook)
		voters := s.found("a", "b", "c")
		<-s.start("d", book.attach).Ready()
		s.check(errors.Join(voters[0].Close(), voters[1].Close()))
		time.Sleep(outageGrace + warnInterval/2)
		if log := book.take(); strings.Count(log, `WARN msg="no leader is reachable: the cluster may have lost its quorum"`) != 1 {
			t.Errorf("want one warning:\n%s", log)
		}
	})
}

func TestMissingNameIsReportedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, book := newSite(t), new(logBook)
		var exists atomic.Bool
		in := s.start("a", book.attach, func(cfg *Config) {
			cfg.Resolve = func(context.Context) ([]string, error) {
				if exists.Load() {
					return []string{"a:1"}, nil
				}
				return nil, &net.DNSError{Name: "billing", Err: "no such host", IsNotFound: true}
			}
		})
		const cause = "lookup billing: no such host"
		synctest.Wait()
		if log := book.take(); !strings.Contains(log, `WARN msg="a name in Join does not resolve`) || !strings.Contains(log, cause) {
			t.Errorf("the log at the start is:\n%s", log)
		}
		if why := in.NoMember("Acquire").Error(); !strings.Contains(why, cause) {
			t.Errorf("a call fails with %q", why)
		}
		time.Sleep(30 * time.Second)
		if log := book.take(); strings.Contains(log, "WARN") {
			t.Errorf("the warning repeats:\n%s", log)
		}
		exists.Store(true)
		time.Sleep(5 * time.Second)
		if why := in.NoMember("Acquire").Error(); strings.Contains(why, "does not resolve") {
			t.Errorf("after the name has appeared, a call fails with %q", why)
		}
	})
}

// It could not reach its predecessor, has taken over, and reads its own record.
func TestOutsiderDoesNotWarnAboutItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, book, db := newSite(t), new(logBook), new(database)
		alone := func(c *Config) { c.Arbiter, c.Ephemeral, c.Resolve = db, true, nil }
		old := s.start("a", alone, func(c *Config) { c.Address = "silent:1" })
		s.token(old, 20*time.Second)
		next := s.start("b", alone, book.attach)
		time.Sleep(20 * time.Second)
		if log := book.take(); !strings.Contains(log, "cannot reach the cluster") {
			t.Fatalf("want a warning about the predecessor:\n%s", log)
		}
		time.Sleep(warnInterval - 30*time.Second)
		old.Leave()
		s.check(old.Close())
		time.Sleep(10 * time.Second)
		book.take()
		s.token(next, time.Minute)
		time.Sleep(10 * time.Second)
		if log := book.take(); strings.Contains(log, "cannot reach the cluster") {
			t.Errorf("it warns about itself:\n%s", log)
		}
	})
}
