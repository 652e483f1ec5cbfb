package guard

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/pb"
)

// GetHistory returns the history of the locks that the caller may look at.
func (g Client) GetHistory(ctx context.Context) (*pb.History, error) {
	return filtered(ctx, func() (*pb.History, error) { return g.locks.GetHistory(ctx) }, (*caller).visibleHistory)
}

// visibleHistory names what it keeps, so that new fields and kinds are hidden until somebody decides.
func (c *caller) visibleHistory(rights *access.Rights, all *pb.History) *pb.History {
	part := &pb.History{Since: all.Since, Until: all.Until, Notes: all.Notes, ExpiriesDroppedUntil: all.ExpiriesDroppedUntil}
	for _, lock := range all.Contended {
		if rights.Allow(access.Look, lock.LockId) {
			lock.LongestHolder = c.displayOwner(lock.LongestHolder)
			part.Contended = append(part.Contended, lock)
		}
	}
	for _, b := range all.Blockages {
		if rights.Allow(access.Look, b.LockId) {
			for i, caller := range b.Callers {
				b.Callers[i] = c.displayOwner(caller)
			}
			part.Blockages = append(part.Blockages, b)
		}
	}
	part.Events = c.visibleEvents(rights, all.Events)
	for _, d := range all.Deadlocks {
		if visible := c.visibleDeadlock(rights, d); visible != nil {
			part.Deadlocks = append(part.Deadlocks, visible)
		}
	}
	return part
}

func (c *caller) visibleEvents(rights *access.Rights, events []*pb.Event) (visible []*pb.Event) {
	for _, e := range events {
		// Everybody may know who leads, but only administrators see the other instances.
		isPublic := e.Kind == pb.Event_LEADER_CHANGE || e.Kind == pb.Event_TAKEOVER
		seesInstance := e.Kind == pb.Event_INSTANCE_LOST && rights.Administer
		seesLock := e.LockId != "" && rights.Allow(access.Look, e.LockId)
		e.Holder, e.Deadlock = c.displayOwner(e.Holder), c.visibleDeadlock(rights, e.Deadlock)
		if !rights.Administer { // the count may include hidden locks
			e.Dropped = 0
		}
		seesDeadlock := e.Deadlock != nil
		if isPublic || seesInstance || seesLock || seesDeadlock {
			visible = append(visible, e)
		}
	}
	return visible
}

// visibleDeadlock returns nil if the caller may look at none of the held locks.
func (c *caller) visibleDeadlock(rights *access.Rights, d *pb.Deadlock) *pb.Deadlock {
	links := slices.DeleteFunc(slices.Clone(d.GetLinks()), func(link *pb.Deadlock_Link) bool { return !rights.Allow(access.Look, link.LockId) })
	if len(links) == 0 {
		return nil
	}
	for _, link := range links {
		link.Holder = c.displayOwner(link.Holder)
		if !rights.Allow(access.Look, link.WaitsFor) {
			link.WaitsFor = ""
		}
	}
	return &pb.Deadlock{Links: links, Partial: d.Partial || len(links) < len(d.Links)}
}

// Report gives the clients in a report the caller's identity. So nobody can speak for another's waits or grants.
func (g Client) Report(ctx context.Context, req *pb.ReportRequest) error {
	c, err := callerOf(ctx)
	if err != nil {
		return err
	}
	if c.identity == "" {
		return g.locks.Report(ctx, req)
	}
	own, prefix := new(pb.ReportRequest), c.identity+separator
	for _, w := range req.Waits {
		own.Waits = append(own.Waits, &pb.NestedWait{
			LockId: w.LockId, ClientId: prefix + w.ClientId, RequestId: w.RequestId, Holder: prefix + w.Holder, Token: w.Token, Waited: w.Waited,
		})
	}
	for _, loss := range req.Losses {
		qualified := proto.CloneOf(loss)
		qualified.Holder, qualified.ReleasedLockId = prefix+loss.Holder, "" // it could name any lock
		own.Losses = append(own.Losses, qualified)
	}
	return g.locks.Report(ctx, own)
}
