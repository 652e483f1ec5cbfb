package replica

import (
	"context"
	"log/slog"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/raftlock/raftlock/internal/model/command"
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

// oldestWritten is the first format that has all that decides a grant. No build that can join a cluster reads less.
const oldestWritten = command.Shares

func newFormats(own command.Format) formats {
	return formats{own: own, announced: map[uint64]command.Format{}, writes: oldestWritten}
}

// knowsOlderBuild reports whether a member has said that it reads less than this one.
func (f *formats) knowsOlderBuild() bool {
	for _, reads := range f.announced {
		if reads < f.own {
			return true
		}
	}
	return false
}

// peerReads notes what a member announced when it was met.
func (r *Replica) peerReads(member uint64, newest command.Format) {
	r.formats.announced[member] = newest
	r.agreeOnFormat()
}

// reader returns the newest format that a member is known to read.
func (r *Replica) reader(member uint64) command.Format {
	if member == r.cfg.Self {
		return r.formats.own
	}
	reads, met := r.formats.announced[member]
	if !met {
		reads = r.newestApplied
	}
	return max(reads, oldestWritten)
}

// agreeOnFormat finds out what may be written. It comes with every meeting and every
// tick, for members come and go, and before a leader's first entry.
func (r *Replica) agreeOnFormat() {
	all := []command.Format{r.formats.own}
	r.raw.WithProgress(func(id uint64, _ raft.ProgressType, _ tracker.Progress) {
		all = append(all, r.reader(id))
	})
	if least := slices.Min(all); least != r.formats.writes {
		level := slog.LevelDebug // it also changes at every start, while the members meet
		if r.formats.knowsOlderBuild() {
			level = slog.LevelInfo
		}
		r.cfg.Logger.Log(context.Background(), level, "switched to the newest log format that all members support", "format", least, "own", r.formats.own)
		r.formats.writes = least
	}
}
