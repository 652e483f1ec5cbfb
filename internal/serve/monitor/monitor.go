package monitor

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/base/loglimit"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/pb"
)

const (
	// interval is the pause between two rounds. Each message costs a handshake, so a round batches them.
	interval = 500 * time.Millisecond
	// peerLimit is how long a member may take to answer.
	peerLimit = time.Second
	// newsLimit replaces it for events and losses: they are sent only once, and nobody waits for them.
	newsLimit = 8 * time.Second
	// batchBytes keeps a request, after base64, well below the 128 KiB that a peer reads before it accepts a hello.
	batchBytes = 48 << 10
	// A round passes on at most so much.
	maxLosses, maxEvents = 500, 20
)

// Config is what a monitor needs of its member.
type Config struct {
	Name     string
	Life     *lifetime.Lifetime
	Loop     *loop.Loop
	Recorder *observe.Recorder
	// Leader returns the leader's name, or "". It must not block.
	Leader func() (name, clientAddress string)
	// Send returns what Receive returns at another member.
	Send func(ctx context.Context, name string, request []byte) ([]byte, error)
}

// Monitor has a goroutine while it has waits to watch, or news to pass on. Its methods may be called concurrently.
type Monitor struct {
	cfg  Config
	logs loglimit.Limiter

	mu        sync.Mutex
	running   bool
	waits     waits
	deadlocks []*pb.Deadlock // as of the last round
	losses    []*pb.Loss     // for the other members
	events    []*pb.Event    // likewise
	reading   *reading       // the last one
	inherited chan struct{}  // nil before Inherit, and closed when that has ended
}

// New returns a monitor. It starts nothing.
func New(cfg Config) *Monitor { return &Monitor{cfg: cfg} }

// Report takes in a client's report, which must be valid.
func (m *Monitor) Report(req *pb.ReportRequest) {
	var losses []*pb.Loss
	for _, loss := range req.GetLosses() {
		if lock := loss.GetReleasedLockId(); lock != "" {
			m.Publish(&pb.Event{
				Kind: pb.Event_RELEASE_AT_RESTART, LockId: lock, Holder: loss.GetHolder(), Token: loss.GetToken(),
				Reason: "the holder's process had died, and the instance that started in its place released the lock",
			})
			continue
		}
		losses = append(losses, withoutUnknownFields(loss))
	}
	m.take(&pb.ReportRequest{Waits: req.GetWaits(), Losses: losses})
	m.update(func() { m.losses = append(m.losses, losses[:min(len(losses), maxLosses-len(m.losses))]...) })
}

// withoutUnknownFields bounds the size of a loss that is kept.
func withoutUnknownFields(loss *pb.Loss) *pb.Loss {
	known := &pb.Loss{Holder: loss.GetHolder(), Token: loss.GetToken(), NotRenewed: loss.GetNotRenewed()}
	if loss.GetPaused() != nil {
		known.Paused = durationpb.New(loss.GetPaused().AsDuration())
	}
	if loss.GetSchedulingDelay() != nil {
		known.SchedulingDelay = durationpb.New(loss.GetSchedulingDelay().AsDuration())
	}
	return known
}

func (m *Monitor) take(req *pb.ReportRequest) {
	for _, loss := range req.GetLosses() {
		m.cfg.Recorder.ExplainLoss(loss)
	}
	if len(req.GetWaits()) > 0 {
		now := m.cfg.Life.Clock.Now()
		m.update(func() { m.waits.add(now, req.GetWaits()) })
	}
}

// Publish has all members remember an event, which is of this moment unless it has a time. It reports false if the event is known.
func (m *Monitor) Publish(e *pb.Event) bool {
	if e.Time == nil {
		e.Time = timestamppb.New(m.cfg.Life.Clock.Now())
	}
	if !m.cfg.Recorder.Remember(e) {
		return false
	}
	m.update(func() {
		m.reading = nil // whoever has caused the event may ask next
		if len(m.events) < maxEvents {
			m.events = append(m.events, e)
		}
	})
	return true
}

// Receive answers another member.
func (m *Monitor) Receive(request []byte) ([]byte, error) {
	got, err := decode(request)
	if err != nil {
		return nil, err
	}
	m.take(got.report)
	for _, e := range got.history.GetEvents() {
		m.cfg.Recorder.Remember(e)
	}
	var answer message
	if got.asks {
		answer.history = m.ownHistory()
	} else if got.inherits {
		answer.history = m.cfg.Recorder.Legacy()
	}
	return answer.encode()
}

// update makes a change under the mutex, and sees to it that a round follows.
func (m *Monitor) update(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
	if !m.running {
		m.running = m.cfg.Life.Go("watch nested waits", m.run)
	}
}

func (m *Monitor) run() {
	for more := true; more; more = m.cfg.Life.Pause(m.cfg.Life.Ctx, interval) == nil && m.goesOn() {
		if m.cfg.Loop.Leader().Leads {
			m.findDeadlocks()
		} else {
			m.forwardWaits()
		}
		m.broadcast()
	}
}

func (m *Monitor) goesOn() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running = len(m.waits.reports)+len(m.deadlocks)+len(m.losses)+len(m.events) > 0
	return m.running
}

func (m *Monitor) forwardWaits() {
	now := m.cfg.Life.Clock.Now()
	m.mu.Lock()
	waits := m.waits.drain(now)
	m.deadlocks = nil
	m.mu.Unlock()
	if leader, _ := m.cfg.Leader(); leader != "" && leader != m.cfg.Name {
		tell(m, leader, peerLimit, waits, func(batch []*pb.NestedWait) message { return message{report: &pb.ReportRequest{Waits: batch}} })
	}
}

func (m *Monitor) broadcast() {
	m.mu.Lock()
	losses, events := m.losses, m.events
	m.losses, m.events = nil, nil
	m.mu.Unlock()
	if len(losses)+len(events) == 0 {
		return
	}
	roster, err := m.cfg.Loop.Look(m.cfg.Life.Ctx, (*replica.Replica).KnownMembers)
	if err != nil {
		return
	}
	for _, member := range roster.Members {
		if member.Name != m.cfg.Name && member.Node != 0 {
			m.cfg.Life.Go("tell a member of events", func() {
				tell(m, member.Name, newsLimit, events, func(batch []*pb.Event) message { return message{history: &pb.History{Events: batch}} })
				tell(m, member.Name, newsLimit, losses, func(batch []*pb.Loss) message { return message{report: &pb.ReportRequest{Losses: batch}} })
			})
		}
	}
}

// tell sends items to a member, and drops the rest after a failure.
func tell[M proto.Message](m *Monitor, name string, limit time.Duration, items []M, wrap func([]M) message) {
	diagnostics.InBatches(items, batchBytes, func(batch []M) error {
		_, err := m.send(name, limit, wrap(batch))
		return err
	})
}

func (m *Monitor) send(name string, limit time.Duration, request message) (message, error) {
	text, err := request.encode()
	if err != nil {
		return message{}, err
	}
	ctx, cancel := m.cfg.Life.Clock.WithTimeout(m.cfg.Life.Ctx, runqueue.Stretch(limit))
	defer cancel()
	text, err = m.cfg.Send(ctx, name, text)
	if err != nil {
		return message{}, err
	}
	return decode(text)
}
