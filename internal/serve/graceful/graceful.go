// Package graceful has the steps with which an instance stops. embed.Run, Member.Close and testcluster all take them,
// so a test sees what production does.
package graceful

import (
	"context"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
)

// callLimit is how long the calls of other programs may take to finish.
const callLimit = time.Second

// Core is an instance in any mode.
type Core interface {
	Client() client.Client
	Done() <-chan struct{}
	// Drain hands the vote over, where the mode has a successor, and waits for that. The core goes on serving.
	Drain()
	// AwaitDrains serves the other closing instances, if this is their last voter.
	AwaitDrains()
	Close() error
}

// Service takes the calls of other programs.
type Service interface{ Drain(context.Context) error }

// Begin is the step at SIGTERM. The time of the host's work starts, and all calls keep working.
// It returns when the vote is handed over, so call it beside the host's own shutdown.
func Begin(c Core) {
	releasesOf(c).BeginStop()
	c.Drain()
}

// AwaitWork returns when this host, and any that depends on its vote, needs no more locks. It includes Begin.
func AwaitWork(c Core) {
	releases := releasesOf(c)
	releases.BeginClose()
	c.Drain()
	releases.Await(c.Done())
	c.AwaitDrains()
}

// End follows AwaitWork.
func End(c Core, s Service) error {
	ctx, cancel := context.WithTimeout(context.Background(), callLimit)
	defer cancel()
	_ = s.Drain(ctx) // the node fails the calls that are late
	return c.Close()
}

func releasesOf(c Core) *callctx.Releases { return c.Client().(callctx.Releaser).Releases() }
