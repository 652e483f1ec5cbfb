package lockservice

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/base/statustext"
	"github.com/raftlock/raftlock/pb"
)

const (
	// healthPatience is how long a member may take to say how it is.
	healthPatience = time.Second
	// healthInterval is how often a watched member is looked at.
	healthInterval = 200 * time.Millisecond
)

// look asks the member how it is. It always has an answer.
func (s *Service) look(ctx context.Context) *client.HealthStatus {
	if s.leaving.Err() != nil {
		return &client.HealthStatus{
			Status: client.HealthStatusNotServing, Message: "this member is closing", LastHealthCheckAt: s.clock.Now(),
		}
	}
	ctx, cancel := s.clock.WithTimeout(ctx, runqueue.Stretch(healthPatience))
	defer cancel()
	found, err := s.cfg.Backend.Health(ctx, &client.HealthRequest{})
	found = cmp.Or(found, &client.HealthStatus{Status: client.HealthStatusNotServing})
	if err != nil {
		found.Status, found.Message = client.HealthStatusNotServing, cmp.Or(found.Message, err.Error())
	}
	if found.LastHealthCheckAt.IsZero() {
		found.LastHealthCheckAt = s.clock.Now()
	}
	s.addProblem(found)
	return found
}

// addProblem adds what only the host of the service knows to the member's health.
func (s *Service) addProblem(health *client.HealthStatus) {
	if s.cfg.Problem == nil || health == nil {
		return
	}
	switch text, fatal := s.cfg.Problem(); {
	case fatal && health.Status == client.HealthStatusServing:
		health.Status, health.Message, health.Warning = client.HealthStatusNotServing, text, ""
	case text != "":
		health.Message, health.Warning = statustext.Join(health.Message, text), statustext.Join(health.Warning, text)
	}
}

// A Probe says what the answer to a health request needs for status 200.
type Probe uint8

const (
	// Serves passes while the member serves calls.
	Serves Probe = iota
	// Ready is Serves with the text "ready".
	Ready
	// Grants also fails while the cluster pauses all locks.
	Grants
)

// HealthHandler is the ProbeHandler for monitoring.
func (s *Service) HealthHandler() http.Handler { return s.ProbeHandler(Grants) }

// ProbeHandler answers every request with status 200 if the probe passes, otherwise
// with 503, and with the reason as text.
func (s *Service) ProbeHandler(probe Probe) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.ServeHealth(w, r, probe) })
}

// ServeHealth answers one request of ProbeHandler, and reports whether the probe passes.
func (s *Service) ServeHealth(w http.ResponseWriter, r *http.Request, probe Probe) (passes bool) {
	ctx, cancel := whileConnected(r)
	defer cancel()
	found := s.look(ctx)
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	switch passes = found.Status == client.HealthStatusServing; {
	case passes && probe == Ready:
		found.Message = "ready"
	case passes && probe == Grants && found.PauseLeft > 0:
		passes, found.Message = false, found.Warning
	}
	if !passes {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_, _ = w.Write([]byte(found.Message + "\n")) // who asked may be gone
	return passes
}

// whileConnected returns a context that ends when the port closes the connection of r. So the limit
// on connections bounds the probes that wait for a busy member. The context of r would not do:
// net/http also cancels it for a probe that has only closed its sending half.
func whileConnected(r *http.Request) (context.Context, context.CancelFunc) {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return chans.Until(context.WithoutCancel(r.Context()), connlimit.GoneAt(local))
}

// healthService is grpc.health.v1 as the member really is: nothing keeps a
// status that somebody would have to keep up to date.
type healthService struct {
	healthpb.UnimplementedHealthServer
	service *Service
}

// knows reports whether there is a service of that name; "" is the whole server.
func (h healthService) knows(name string) bool {
	return name == "" || name == pb.RaftLock_ServiceDesc.ServiceName
}

func (h healthService) serving(ctx context.Context) healthpb.HealthCheckResponse_ServingStatus {
	if h.service.look(ctx).Status == client.HealthStatusServing {
		return healthpb.HealthCheckResponse_SERVING
	}
	return healthpb.HealthCheckResponse_NOT_SERVING
}

// Check implements healthpb.HealthServer.
func (h healthService) Check(ctx context.Context, req *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	if !h.knows(req.GetService()) {
		return nil, status.Error(codes.NotFound, "unknown service")
	}
	return &healthpb.HealthCheckResponse{Status: h.serving(ctx)}, nil
}

// List implements healthpb.HealthServer.
func (h healthService) List(ctx context.Context, _ *healthpb.HealthListRequest) (*healthpb.HealthListResponse, error) {
	now := &healthpb.HealthCheckResponse{Status: h.serving(ctx)}
	return &healthpb.HealthListResponse{Statuses: map[string]*healthpb.HealthCheckResponse{
		"": now, pb.RaftLock_ServiceDesc.ServiceName: now,
	}}, nil
}

// Watch implements healthpb.HealthServer. It ends, after a last NOT_SERVING, when
// the member is about to close.
func (h healthService) Watch(req *healthpb.HealthCheckRequest, stream healthpb.Health_WatchServer) error {
	ctx, leaving, watch := stream.Context(), h.service.leaving, &h.service.watch
	known := h.knows(req.GetService())
	if known {
		watch.see(ctx, h)
	}
	last := healthpb.HealthCheckResponse_UNKNOWN
	for {
		now, changed := watch.seen()
		switch {
		case ctx.Err() != nil:
			return status.FromContextError(ctx.Err()).Err()
		case !known:
			now = healthpb.HealthCheckResponse_SERVICE_UNKNOWN
		case leaving.Err() != nil:
			now = healthpb.HealthCheckResponse_NOT_SERVING
		}
		if now != last {
			if err := stream.Send(&healthpb.HealthCheckResponse{Status: now}); err != nil {
				return err
			}
			last = now
		}
		if leaving.Err() != nil {
			return status.Error(codes.Unavailable, "the member is closing")
		}
		select {
		case <-changed:
		case watch.guard <- struct{}{}:
			watch.stand(ctx, h, changed)
			<-watch.guard // before it sends, which may block
		case <-leaving.Done():
		case <-ctx.Done():
		}
	}
}

// healthWatch is shared by all who watch the member's health: one of them looks at it for
// the others, so that thousands cost no more than one.
type healthWatch struct {
	guard chan struct{} // has a token while one looks
	due   time.Time     // of the next look; it belongs to the one who looks

	mu struct {
		sync.Mutex
		status  healthpb.HealthCheckResponse_ServingStatus
		changed chan struct{} // closed when there is another status
	}
}

func (w *healthWatch) init() {
	w.guard = make(chan struct{}, 1)
	w.mu.changed = make(chan struct{})
}

// seen is the last status, and what is closed when there is another one.
func (w *healthWatch) seen() (healthpb.HealthCheckResponse_ServingStatus, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.status, w.mu.changed
}

// see looks at the member, and tells all who watch if its status has changed.
func (w *healthWatch) see(ctx context.Context, h healthService) {
	now := h.serving(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() != nil || now == w.mu.status { // a cancelled check says nothing
		return
	}
	close(w.mu.changed)
	w.mu.status, w.mu.changed = now, make(chan struct{})
}

// stand looks at the member until changed is closed, or ctx ends. A new watcher may be the
// first to see the change.
//
// A watcher that leaves neither delays the next look nor ends one. Otherwise a client could hide
// a change from others, by ending its watchers one after the other.
func (w *healthWatch) stand(ctx context.Context, h healthService, changed <-chan struct{}) {
	clock := h.service.clock
	ctx, stop := chans.Until(ctx, h.service.leaving.Done())
	defer stop()
	for clock.SleepUnless(ctx, w.due.Sub(clock.Now()), changed) && !chans.IsClosed(changed) {
		w.see(h.service.leaving, h)
		w.due = clock.Now().Add(healthInterval)
	}
}
