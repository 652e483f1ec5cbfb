package embed

import (
	"context"
	"fmt"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/graceful"
	"github.com/raftlock/raftlock/metrics"
)

// core is what differs between the modes: a fixed member (fixed.go), a client of fixed members
// (nonmember.go), or an instance with automatic membership (join.go).
// Member and lockservice.Config explain most methods.
type core interface {
	graceful.Core
	Name() string
	Node() *raftlock.Node
	ClusterID() string
	Leader() (name, clientAddress string)
	Metrics(context.Context) metrics.Member

	// Backend carries out the calls of the client port and the page.
	Backend() backend.Backend
	// httpBackend carries out the calls of APIHandler. Its callers do not follow the leader.
	httpBackend() (_ backend.Backend, leader func() (name, clientAddress string))
	// listens is false for a client of fixed members, which has no port and no data directory.
	listens() bool
	// notReady is the error of a start whose context has ended.
	notReady(ended error) error

	Ready() <-chan struct{}
	Err() error
	// Leave waits for a successor, where the mode has one. The core serves until Close.
	Leave()
	// IsMarkingClosed reports whether Close is waiting for the arbiter, which has a time limit of its own.
	IsMarkingClosed() bool
}

// anyLeader is the Leader of a backend whose client finds the leader, so no wait ends for lack of one.
func anyLeader() (name, clientAddress string) { return "unknown", "" }

// explainByHealth is core.notReady for a backend that can say what it lacks.
func explainByHealth(b backend.Backend, ended error) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	health, err := b.Health(ctx, &client.HealthRequest{})
	if err == nil {
		return ended // it has become ready at this moment
	}
	return fmt.Errorf("member is not ready: %s: %w", health.Message, ended)
}
