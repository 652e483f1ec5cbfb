package nodebackend

import (
	"cmp"
	"context"

	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/pb"
)

// InstanceName is for package clientenv.
func (c *Backend) InstanceName() string { return c.member.cfg.Name }

// Reporter implements callctx.Host.
func (c *Backend) Reporter() *diagnostics.Reporter { return c.member.reporter }

// GetHistory implements diagnostics.Service.
func (c *Backend) GetHistory(ctx context.Context) (*pb.History, error) {
	const op = "GetHistory"
	if c.member.loop.WhyNotRunning() != "" {
		return new(pb.History), nil // the status says why
	}
	history, err := c.member.cfg.Monitor.GetHistory(ctx)
	if err != nil {
		return nil, ErrorOf(op, failure.MemberGone, ctx.Err())
	}
	return history, nil
}

// Report implements diagnostics.Service. It fails while the report could not reach a leader.
func (c *Backend) Report(ctx context.Context, req *pb.ReportRequest) error {
	const op = "Report"
	if f := failure.Faulty(pb.ErrorCode_INVALID_ARGUMENT, checkReport(req)); f != nil {
		return ErrorOf(op, f, nil)
	}
	if leader, _ := c.member.cfg.Leader(); leader == "" {
		return ErrorOf(op, failure.Explained(pb.ErrorCode_UNAVAILABLE, failure.OutcomeNotProposed, "no leader is known"), nil)
	}
	if len(req.GetLosses()) > 0 { // a leader that was frozen may be deposed without knowing it, and would tell nobody
		if err := c.member.CatchUp(ctx, op); err != nil {
			return err
		}
	}
	c.member.cfg.Monitor.Report(req)
	return nil
}

// InheritHistory is monitor.Monitor.Inherit.
func (c *Backend) InheritHistory() { c.member.cfg.Monitor.Inherit() }

// Publish adds an event to the history of all members.
func (c *Backend) Publish(e *pb.Event) { c.member.cfg.Monitor.Publish(e) }

func checkReport(req *pb.ReportRequest) (fault *input.Fault) {
	for _, w := range req.GetWaits() {
		fault = cmp.Or(fault, input.ID("lock_id", w.GetLockId()), input.ID("client_id", w.GetClientId()), input.ID("holder", w.GetHolder()), input.Request(w.GetRequestId()))
	}
	for _, loss := range req.GetLosses() {
		fault = cmp.Or(fault, input.ID("holder", loss.GetHolder()))
		if lock := loss.GetReleasedLockId(); lock != "" {
			fault = cmp.Or(fault, input.ID("released_lock_id", lock))
		}
	}
	return fault
}

// noteForced logs a forced release, and adds it to the history.
func (m *Member) noteForced(release command.Command, by backend.Caller, reason string) {
	who := cmp.Or(by.Name, "the host program")
	m.cfg.Recorder.Forced(&release, who, cmp.Or(by.Address, "this process"), reason)
	m.cfg.Monitor.Publish(&pb.Event{
		Kind: pb.Event_FORCED_RELEASE, LockId: release.Lock, Holder: release.Client, Token: release.Version,
		Reason: input.Printable("released by "+who+": "+cmp.Or(reason, "no reason was given"), 512),
	})
}
