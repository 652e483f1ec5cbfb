package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/raftlock/raftlock/internal/command"
)

// formats are what a replica knows of the others' builds.
//
// Members are upgraded one after the other, and every member must be able to
// read every entry. So each says in its hello up to where it reads, and a leader
// writes the newest format that all members read: the least of what they have
// announced. What was announced is not kept on disk, where it could only be out of
// date. One that this member has not met since its own start reads at least what
// the log has, which was written when all read it. So a member that stays away does
// not take the others back to an older format. A member that went back to an older
// build is met again, and the leader writes the older format from then on; what was
// written before, it cannot read, and it ends with ErrUnknownFormat before it
// applies it.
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
