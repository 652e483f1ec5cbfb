package loop

import (
	"github.com/raftlock/raftlock/internal/base/bootclock"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
)

const stopVersion = 1

// Stop ties the end of the only voter's log to the boot clock. Its owner keeps it for the next start, which then counts
// the time in between. The zero value is none. Its JSON is a stored format: see internal/model/formats.
type Stop struct {
	Version int          `json:"raftlock_stop"`
	Index   uint64       `json:"index,string"`
	Stamp   command.Time `json:"stamp_ns,string"`
	// At is no earlier than the moment of that stamp.
	At bootclock.Instant `json:"at"`
}

// lastStop is replica.Config.LastStop.
func (l *Loop) lastStop() replica.Stop {
	last := l.cfg.LastStop
	if last.Version != stopVersion || l.cfg.BootClock == nil {
		return replica.Stop{}
	}
	since, _ := l.cfg.BootClock().Since(last.At) // 0 on another boot
	return replica.Stop{Index: last.Index, Stamp: last.Stamp, Since: since}
}

// reportStop is for a replica that was closed.
func (l *Loop) reportStop(r *replica.Replica) {
	s, ok := r.Stop()
	if !ok || l.cfg.BootClock == nil || l.cfg.Stopped == nil {
		return
	}
	if now := l.cfg.BootClock(); now != (bootclock.Instant{}) {
		l.cfg.Stopped(Stop{stopVersion, s.Index, s.Stamp, now.Add(-s.Since)})
	}
}
