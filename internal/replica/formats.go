package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/raftlock/raftlock/internal/command"
)

// formats decides in which format a leader writes entries during a rolling upgrade.
//
// Each member says in its hello up to which format it reads. A leader writes the newest
// format that all members read. A member that this one has not met since its start counts
// as reading what the log has already.
//
// If a member goes back to an older build, the leader writes the older format again. That
// member ends with ErrUnknownFormat if it meets an entry of the newer one.
type formats struct {
	own       command.Format
	announced map[uint64]command.Format // by member
	writes    command.Format            // what all present members read
}

func newFormats(own command.Format) formats {
	return formats{own: own, announced: map[uint64]command.Format{}, writes: command.OldestFormat}
}

// peerReads notes what a member announced when it was met.
func (r *Replica) peerReads(member uint64, newest command.Format) {
	r.formats.announced[member] = newest
	r.agreeOnFormat()
}

// agreeOnFormat finds out what may be written. It comes with every meeting, and
// with every tick, for members come and go.
func (r *Replica) agreeOnFormat() {
	all := []command.Format{r.formats.own}
	r.raw.WithProgress(func(id uint64, _ raft.ProgressType, _ tracker.Progress) {
		if id == r.cfg.Self {
			return
		}
		reads, met := r.formats.announced[id]
		if !met {
			reads = r.newestApplied
		}
		all = append(all, max(reads, command.OldestFormat))
	})
	if least := slices.Min(all); least != r.formats.writes {
		r.cfg.Logger.Info("log entries are written in a format that all members read", "format", least, "own", r.formats.own)
		r.formats.writes = least
	}
}
