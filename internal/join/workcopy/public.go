package workcopy

import (
	"maps"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// errorKey is the metadata of a job's last error: see package jobrecord.
const errorKey, hiddenError = "error", "(not kept, because anybody may read the arbiter's record)"

// PublicOf is Of for a copy that anybody may read. Jobs lose their errors, and the history that repeats them.
// Records of Once are left out, unless the last copy shows their names already: without those, finished work would run again.
func PublicOf(term, index uint64, records []fsm.Record, last *Copy) (c Copy, room int, leftOut map[string]bool) {
	isShown := map[string]bool{}
	shown, _ := last.Beyond(0, 0) // a damaged copy shows nothing
	for _, r := range shown {
		isShown[r.Lock] = true
	}
	var public []fsm.Record
	private := map[string]bool{}
	for _, r := range records {
		switch {
		case input.IsJobOwner(r.Owner):
			r.Metadata = withoutErrors(r.Metadata)
		case !isShown[r.Lock]:
			private[r.Lock] = true
			continue
		}
		public = append(public, r)
	}
	c, room, leftOut = Of(term, index, public)
	c.LeftOut += len(private)
	maps.Copy(private, leftOut)
	return c, room, private
}

func withoutErrors(job command.Metadata) (public command.Metadata) {
	for _, p := range job {
		if p.Key == errorKey && p.Value != "" {
			p.Value = hiddenError
		}
		if !historyKey.MatchString(p.Key) {
			public = append(public, p)
		}
	}
	return public
}
