package pairs

import (
	"context"
	"fmt"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/schedule"
)

const (
	period     = 20 * time.Second // work begins at its multiples
	usualWork  = 17 * time.Second // it fits into the default time to stop
	checkpoint = 12 * time.Second // what work that is no run needs when it is told to stop
	ttl        = 10 * time.Second
)

var tenants = []string{"a", "b", "c", "d"}

// grant is what a function knows of its lock.
type grant struct {
	lock  string
	token int64
	due   time.Time // of a run
}

type function func(context.Context, grant) error

// kind is one way to run a function under a lock.
type kind struct {
	name  string
	lasts bool          // the function runs until it is told to stop
	isRun bool          // the function is repeated unless it finishes
	takes time.Duration // if the innermost work does not take usualWork
	drain time.Duration // of WithDrain
	call  func(ctx context.Context, p *process, lock string, fn function) error
}

func (fn function) under(lock string) func(context.Context, int64) error {
	return func(ctx context.Context, token int64) error { return fn(ctx, grant{lock: lock, token: token}) }
}

func (fn function) underHandle(lock string) func(context.Context) error {
	return func(ctx context.Context) error {
		token, _ := client.Token(ctx)
		return fn.under(lock)(ctx, token)
	}
}

var (
	plain = kind{name: "plain", call: func(ctx context.Context, _ *process, _ string, fn function) error { return fn(ctx, grant{}) }}
	do    = kind{name: "Do", call: func(ctx context.Context, p *process, lock string, fn function) error {
		return client.Do(ctx, p.locks, lock, fn.under(lock), client.NoWait(), client.WithTTL(ttl))
	}}
	doWithLock = kind{name: "DoWithLock", call: func(ctx context.Context, p *process, lock string, fn function) error {
		return client.DoWithLock(ctx, p.locks, lock, p.Name(), 2*period, fn.underHandle(lock))
	}}
	runWithLock = kind{name: "RunWithLock", call: func(ctx context.Context, p *process, lock string, fn function) error {
		ctx, giveUp := context.WithCancel(ctx)
		defer giveUp()
		wait := time.AfterFunc(time.Second, giveUp) // a long queue would be a true warning
		return client.RunWithLock(ctx, p.locks, lock, p.Name(), ttl, ttl/3, func(ctx context.Context) error {
			wait.Stop()
			return fn.underHandle(lock)(ctx)
		})
	}}
	bind = kind{name: "Bind", call: func(ctx context.Context, p *process, lock string, fn function) error {
		held, err := client.Hold(ctx, p.locks, lock, client.NoWait(), client.WithTTL(ttl))
		if err != nil {
			return err
		}
		defer held.Release(ctx)
		work, done := held.Bind(ctx)
		defer done(nil)
		return fn.under(lock)(work, held.Token())
	}}
	plainMutex = kind{name: "mutex", call: func(ctx context.Context, p *process, lock string, fn function) error {
		return p.mutexes(0).Do(ctx, lock, fn.under(lock))
	}}
	keptMutex = kind{name: "keptMutex", call: func(ctx context.Context, p *process, lock string, fn function) error {
		return p.mutexes(time.Minute).Do(ctx, lock, fn.under(lock))
	}}
	lead = kind{name: "Lead", lasts: true, call: func(ctx context.Context, p *process, lock string, fn function) error {
		return client.Lead(ctx, p.locks, lock, fn.under(lock))
	}}
	election = kind{name: "election", lasts: true, call: func(ctx context.Context, p *process, lock string, fn function) error {
		return p.election(lock).Run(ctx, fn.under(lock))
	}}
	// The function of an election may just start the work.
	electionGo = kind{name: "electionGo", lasts: true, call: func(ctx context.Context, p *process, lock string, fn function) error {
		return p.election(lock).Run(ctx, func(ctx context.Context, token int64) error {
			p.background.Go(func() { _ = fn.under(lock)(ctx, token) })
			return nil
		})
	}}
	item       = spread("item")
	stickyItem = spread("stickyItem", group.WithSticky(5*time.Second))
	job        = scheduled("job", "@every 20s", 0, 0)
	slowJob    = scheduled("slowJob", "@every 1m", 45*time.Second, time.Minute)
	longJob    = scheduled("longJob", "1 0 * * *", 7*time.Minute, 0) // each stop moves it
	once       = kind{name: "Once", isRun: true, call: func(ctx context.Context, p *process, lock string, fn function) error {
		due := time.Now().Truncate(period)
		lock = fmt.Sprint(lock, "/", due.Unix())
		_, err := client.Once(ctx, p.locks, lock, time.Hour, func(ctx context.Context, token int64) error {
			return fn(ctx, grant{lock, token, due})
		}, client.WithTTL(ttl))
		return err
	}}
)

func spread(name string, opts ...group.Option) kind {
	return kind{name: name, lasts: true, call: func(ctx context.Context, p *process, name string, fn function) error {
		return group.Spread(ctx, p.locks, name, tenants, func(ctx context.Context, tenant string, token int64) error {
			return fn.under(grouprecord.ItemLock(name, tenant))(ctx, token)
		}, append([]group.Option{group.WithItems(p.lists)}, opts...)...)
	}}
}

func scheduled(name, expression string, takes, drain time.Duration) kind {
	opts := []schedule.Option{schedule.WithLock(client.WithTTL(ttl)), schedule.OnWarning(func(string) {})} // a long run skips due times
	if drain > 0 {
		opts = append(opts, schedule.WithDrain(drain))
	}
	return kind{name: name, isRun: true, takes: takes, drain: drain, call: func(ctx context.Context, p *process, lock string, fn function) error {
		return schedule.Run(ctx, p.locks, lock, expression, func(ctx context.Context, due time.Time, token int64) error {
			return fn(ctx, grant{lock, token, due})
		}, opts...)
	}}
}

// pairs leaves out what no service has, such as a leader inside a request, or a scheduler inside a run.
func pairs() (all [][2]kind) {
	add := func(outers []kind, inners ...kind) {
		for _, outer := range outers {
			for _, inner := range inners {
				all = append(all, [2]kind{outer, inner})
			}
		}
	}
	add([]kind{plain}, slowJob, longJob)
	add([]kind{do, doWithLock, runWithLock, bind, plainMutex, keptMutex}, plain, do, once)
	add([]kind{job, once, lead, item}, plain, do, bind, plainMutex, once)
	add([]kind{job, item}, doWithLock, runWithLock, keptMutex)
	add([]kind{election, stickyItem}, plain, once)
	add([]kind{electionGo}, do, keptMutex, once, item)
	add([]kind{lead, election, electionGo, item, stickyItem, bind}, job)
	add([]kind{lead, electionGo, item}, slowJob)
	add([]kind{item}, lead, longJob)
	add([]kind{lead}, item)
	return all
}

func (p *process) mutexes(keep time.Duration) *mutex.Set {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sets[keep] == nil {
		opts := []mutex.Option{mutex.WithTTL(ttl), mutex.WithWait(time.Second)}
		if keep > 0 {
			opts = append(opts, mutex.Keep(keep))
		}
		p.sets[keep] = mutex.New(p.locks, opts...)
	}
	return p.sets[keep]
}

func (p *process) election(name string) *group.Election {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.elections[name] == nil {
		p.elections[name] = group.NewElection(p.locks, name)
	}
	return p.elections[name]
}
