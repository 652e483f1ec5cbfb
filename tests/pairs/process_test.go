package pairs

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// host is how a program runs its work, and ends.
type host string

const (
	inFunction  host = "fn"     // in the function of embed.Run
	inGoroutine host = "go"     // beside an HTTP server there
	withClose   host = "close"  // in a goroutine, with Start and Close
	remote      host = "remote" // in a goroutine, with a client of Dial and its Close
)

// process is one instance of the service. The service's mutex guards its maps.
type process struct {
	*service
	*testcluster.Instance
	locks     client.Client
	history   func(context.Context) (*pb.History, error)
	sets      map[time.Duration]*mutex.Set
	elections map[string]*group.Election
	lists     chan []string
	sigterm   context.CancelFunc // for withClose
	exited    chan struct{}
}

// piece is the innermost work.
type piece struct {
	ctx   context.Context
	on    *process
	outer grant
}

// start adds an instance that runs the cell's work.
func (s *service) start() *process {
	p := &process{
		service: s, sets: map[time.Duration]*mutex.Set{}, elections: map[string]*group.Election{},
		lists: make(chan []string, 1), sigterm: func() {}, exited: make(chan struct{}),
	}
	s.starting.Lock()
	defer s.starting.Unlock()
	p.Instance = s.d.Start("")
	s.processes[p.Instance], p.history = p, clusterhooks.OfDeployment(s.d).HistoryOf(p.Name())
	if p.locks = p.Client(); s.host == remote {
		p.locks = s.d.Dial()
	}
	if s.host == withClose {
		var ctx context.Context
		ctx, p.sigterm = context.WithCancel(context.Background())
		s.background.Go(func() { p.run(ctx) })
	}
	s.running = append(s.running, p)
	return p
}

// serve is the function of embed.Run.
func (s *service) serve(ctx context.Context, i *testcluster.Instance) error {
	s.starting.Lock()
	p := s.processes[i]
	s.starting.Unlock()
	if s.host == inFunction {
		p.run(ctx)
		return nil
	}
	s.background.Go(func() { p.run(ctx) })
	<-ctx.Done()
	time.Sleep(time.Second) // the HTTP server shuts down
	if s.host == remote {
		return p.locks.Close()
	}
	return nil
}

// exit ends whatever still runs.
func (p *process) exit() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sigterm(); !p.hasExited() {
		close(p.exited)
	}
}

func (p *process) hasExited() bool { return chans.IsClosed(p.exited) }

func (p *process) run(ctx context.Context) {
	_ = p.loop(ctx, func() error {
		return p.outer.call(ctx, p, "outer", func(ctx context.Context, outer grant) error {
			p.checkSuccessor(outer)
			if p.outer.lasts {
				return p.loop(ctx, func() error { return p.runInner(ctx, outer) })
			}
			return p.runInner(ctx, outer)
		})
	})
}

func (p *process) runInner(ctx context.Context, outer grant) error {
	lock := "inner"
	if p.outer.isSpread() {
		lock += "/" + outer.lock[strings.LastIndex(outer.lock, ":")+1:]
	}
	return p.inner.call(ctx, p, lock, func(ctx context.Context, own grant) error {
		if p.inner.lasts {
			return p.loop(ctx, func() error { return p.work(ctx, outer, own) })
		}
		return p.work(ctx, outer, own)
	})
}

// loop calls fn in each period, and sooner after an error.
func (p *process) loop(ctx context.Context, fn func() error) error {
	for ctx.Err() == nil && !p.hasExited() {
		next := time.Now().Truncate(period).Add(period)
		if fn() != nil {
			next = time.Now().Add(2 * time.Second)
		}
		p.sleep(ctx, time.Until(next))
	}
	return ctx.Err()
}

func (p *process) sleep(ctx context.Context, d time.Duration) (isWhole bool) {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
	case <-p.exited:
	}
	return false
}

// work gives up when its context ends. Unless it is a part of a run, it then saves a checkpoint.
func (p *process) work(ctx context.Context, outer, own grant) error {
	this := &piece{ctx, p, outer}
	isRun := p.outer.isRun || p.inner.isRun
	mustFinish := isRun && p.inner.name != longJob.name
	if starts := p.begin(this, fmt.Sprint(outer.due, own.due, own.lock)); mustFinish && starts > 1 {
		p.faultOfAnOrdinaryDay("a run has begun twice")
	}
	defer p.end(this)
	switch {
	case p.sleep(ctx, p.takes()):
		return nil
	case p.hasExited():
		p.faultOfAnOrdinaryDay("the process has exited before its work")
	case mustFinish:
		p.faultOfAnOrdinaryDay(fmt.Sprint("a run that fits into its time was cancelled: ", context.Cause(ctx)))
	case isRun, errors.Is(context.Cause(ctx), client.ErrLockLost):
	case !p.sleep(context.Background(), checkpoint):
		p.faultOfAnOrdinaryDay("the process has exited before its checkpoint")
	}
	return ctx.Err()
}
