package arbitration

import (
	"context"

	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/join/mandate"
)

// A MarkFile keeps a mandate.LateMark until the next start on this machine, also over a reboot.
type MarkFile interface {
	// Load returns nil if there is none.
	Load() []byte
	// Save is atomic and durable.
	Save([]byte) error
	Remove() error
}

// saveLateMark is for the only voter, when the arbiter has not taken its mark.
func (c *closer) saveLateMark() error {
	k, closing := c.host.Self(), c.mark
	last := k.known
	if last != nil {
		last = new(*last)
		last.Closed = closing.Closed
		c.hideLockNames(last)
		if closing.Closed = last.Closed; c.checkRoom(*last, c.grants) == nil {
			closing.Grants = c.grants
		}
	}
	mark, err := mandate.NewLateMark(last, k.Generation, closing, startup.RandomID(), c.cfg.Sign)
	if err != nil {
		return err
	}
	return c.cfg.MarkFile.Save(mark)
}

// loadLateMark takes the mark of a predecessor. A voter that resumes its log needs none, and is about to void it.
func (a *Keeper) loadLateMark() {
	if a.cfg.MarkFile == nil {
		return
	}
	if a.host.Self().Seat == nil {
		a.lateMark = mandate.ReadLateMark(a.cfg.MarkFile.Load())
	}
	if a.lateMark == nil {
		a.dropLateMark()
	}
}

// deliverLateMark comes before the instance's first look at the record. So that finds the mark as any other start would.
func (a *Keeper) deliverLateMark() error {
	if a.lateMark == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(a.life.Ctx, a.RequestLimit())
	defer cancel()
	data, version, _, err := load(ctx, a.cfg.Arbiter)
	if err == nil && a.lateMark.Follows(mandate.Peek(data)) {
		err = a.cfg.Arbiter.Swap(ctx, version, a.lateMark.Sealed)
	}
	if err == nil {
		a.dropLateMark()
	}
	return err
}

func (a *Keeper) dropLateMark() {
	a.lateMark = nil
	_ = a.cfg.MarkFile.Remove() // if it stays, it matches no later write
}
