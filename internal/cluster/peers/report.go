package peers

import (
	"context"
	"errors"

	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/consensus/replica"
)

// What the peers tell an operator.

// AskForReport asks a member how it is. The error is a short text for people.
func (p *Peers) AskForReport(ctx context.Context, name string) ([]byte, error) {
	answer, err := p.question(ctx, name, nil)
	if err != nil {
		return nil, errors.New(plainly(err))
	}
	return answer.Report, nil
}

// SendDiagnostics returns what Config.Diagnose returns at another member.
func (p *Peers) SendDiagnostics(ctx context.Context, name string, request []byte) ([]byte, error) {
	answer, err := p.question(ctx, name, request)
	if err != nil {
		return nil, err
	}
	return answer.Diagnostics, nil
}

// observe counts a refusal, or adds to the answer what the peer has asked for.
func (p *Peers) observe(theirs, answer *startup.Hello, refused error) {
	switch r := answer.Refusal; {
	case r == nil && theirs.WantsReport:
		answer.Report, _ = p.cfg.Report() // without one, the peer says that it has none
	case r == nil && theirs.Diagnostics != nil:
		answer.Diagnostics, _ = p.cfg.Diagnose(theirs.Diagnostics) // likewise
	case r == nil:
	case r.DiskLost:
		p.cfg.Recorder.PeerRefused(observe.DiskLost)
	case r.Removed:
		p.cfg.Recorder.PeerRefused(observe.Removed)
	case r.Vacant || errors.Is(refused, startup.ErrTooEarly):
		p.cfg.Recorder.PeerRefused(observe.NotStarted)
	default:
		p.cfg.Recorder.PeerRefused(observe.Mismatch)
	}
}

// warnUnreachable logs a peer that is gone. It may be this member that is cut off, so the
// line says nothing about the others.
func (p *Peers) warnUnreachable(name, why string) {
	cutOff, err := p.loop.Look(p.life.Ctx, (*replica.Replica).LacksMajority)
	switch {
	case err != nil: // the member has ended
	case !cutOff:
		p.life.Logger.Warn("member is unreachable; check its process and the network", "peer", name, "reason", why)
	default:
		p.life.Logger.Warn("no quorum: this member cannot serve; restart the unreachable members or fix the network; if they are permanently lost, wait for the arbiter's takeover, or without an arbiter see `raftlock recover --help`", "peer", name, "reason", why)
	}
}
