package pairs

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// service runs one cell, and judges it.
type service struct {
	cell
	t          *testing.T
	d          *testcluster.Deployment
	begun      chan *piece
	background sync.WaitGroup

	starting  sync.Mutex
	processes map[*testcluster.Instance]*process

	// Only the test's goroutine uses these.
	running, all []*process
	lastLook     time.Time

	mu     sync.Mutex
	active map[*piece]bool
	starts map[string]int // of each run
	faults map[string]bool
	isOver bool
}

func (c cell) run(t *testing.T) {
	s := &service{
		cell: c, t: t, begun: make(chan *piece), processes: map[*testcluster.Instance]*process{},
		active: map[*piece]bool{}, starts: map[string]int{}, faults: map[string]bool{},
	}
	t.Cleanup(s.cleanUp)
	s.d = testcluster.NewDeployment(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})
	if c.host != withClose {
		s.d.Serve(s.serve)
	}
	defer s.finish()
	s.startThree()
	s.d.Settle()
	if c.inner.name != longJob.name { // until spread work has settled
		s.pass(time.Until(time.Now().Add(period / 2).Truncate(period).Add(period - time.Second)))
	}
	at := s.nextPiece()
	s.pass(time.Second)
	c.event.happen(s, at)
	s.nextPiece() // the service goes on
	s.pass(c.takes() + period/4)
	s.readLog()
}

func (s *service) finish() {
	s.mu.Lock()
	s.isOver = true
	for _, fault := range slices.Sorted(maps.Keys(s.faults)) {
		s.t.Error(fault)
	}
	s.mu.Unlock()
	for _, p := range s.running {
		p.exit()
	}
	s.all = append(s.all, s.running...)
}

func (s *service) cleanUp() {
	s.background.Wait()
	for _, p := range s.all {
		for _, set := range p.sets {
			_ = set.Close(context.Background())
		}
	}
}

func (c cell) takes() time.Duration { return cmp.Or(c.inner.takes, usualWork) }

func (s *service) startThree() {
	for range 3 {
		s.start()
	}
}

// others returns the running processes but one.
func (s *service) others(but *process) []*process {
	return slices.DeleteFunc(slices.Clone(s.running), func(p *process) bool { return p == but })
}

func (s *service) unlist(p *process) { s.running, s.all = s.others(p), append(s.all, p) }

// beginStop sends SIGTERM.
func (s *service) beginStop(some ...*process) (wait func()) {
	limit := max(30*time.Second, s.inner.drain+10*time.Second)
	for _, p := range some {
		s.unlist(p)
		p.sigterm()
		begun, stopped := time.Now(), s.d.BeginStop(p.Instance)
		s.background.Go(func() {
			if stopped(); time.Since(begun) > limit {
				s.fault("a stop has taken " + time.Since(begun).String())
			}
			p.exit()
		})
	}
	return func() {
		for slices.ContainsFunc(some, func(p *process) bool { return !p.hasExited() }) {
			s.pass(time.Second / 4)
		}
	}
}

func (s *service) stop(some ...*process) { s.beginStop(some...)() }

// nextPiece returns work that begins within three minutes, or else any that goes on.
func (s *service) nextPiece() *piece {
	for limit := time.Now().Add(3 * time.Minute); time.Now().Before(limit); s.readPage() {
		select {
		case at := <-s.begun:
			return at
		case <-time.After(lookEvery):
		}
		if at := s.anyPiece(); at != nil && s.inner.name == longJob.name {
			return at
		}
	}
	at := s.anyPiece()
	if at == nil {
		s.t.Fatal("no work has begun for three minutes")
	}
	return at
}

func (s *service) anyPiece() *piece {
	s.mu.Lock()
	defer s.mu.Unlock()
	for at := range s.active {
		return at
	}
	return nil
}

// begin returns how often that run has begun.
func (s *service) begin(p *piece, run string) int {
	select {
	case s.begun <- p:
	default:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active[p] = true
	s.starts[run]++
	return s.starts[run]
}

func (s *service) end(p *piece) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.active, p)
}

func (s *service) activePieces() []*piece {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.active))
}

func (s *service) checkSuccessor(next grant) {
	for _, old := range s.activePieces() {
		if old.outer.lock == next.lock && old.outer.token < next.token && !old.on.hasExited() {
			s.faultOfAnOrdinaryDay("the outer lock has a new holder while work inside it goes on")
		}
	}
}

func (s *service) fault(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isOver {
		s.faults[text] = true
	}
}

func (s *service) faultOfAnOrdinaryDay(text string) {
	if !s.event.losesWork {
		s.fault(text)
	}
}

const lookEvery = 4 * time.Second

// pass lets time pass with the page open.
func (s *service) pass(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); s.readPage() {
		time.Sleep(min(lookEvery, time.Until(end)))
	}
}

// pageSource is a client that also has the history, as a member's backend does.
type pageSource struct {
	client.Client
	history func(context.Context) (*pb.History, error)
}

func (s pageSource) GetHistory(ctx context.Context) (*pb.History, error) { return s.history(ctx) }

func (s *service) readPage() {
	var from *process
	if len(s.running) > 0 {
		from = s.running[len(s.running)-1]
	} else if at := s.anyPiece(); at != nil { // all are stopping, but that one still serves
		from = at.on
	}
	if s.event.alarms || from == nil || time.Since(s.lastLook) < lookEvery {
		return
	}
	select {
	case <-from.Ready():
	default:
		return // a load balancer would not choose it
	}
	s.lastLook = time.Now()
	view := overview.Read(s.t.Context(), pageSource{from.Client(), from.history}, "")
	for _, f := range view.Findings {
		if f.Level != overview.Info && f.Level != overview.OK {
			s.fault("the page says: " + f.Text)
		}
	}
}

func (s *service) readLog() {
	for line := range strings.Lines(clusterhooks.OfDeployment(s.d).Log()) {
		isAlarm := strings.Contains(line, "level=WARN") || strings.Contains(line, "level=ERROR")
		isTrue := s.inner.name == longJob.name && strings.Contains(line, "WithDrain")
		if isAlarm && !isTrue && !s.event.alarms {
			s.fault("the log says: " + line)
		}
	}
}
