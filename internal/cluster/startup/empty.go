package startup

import (
	"slices"

	"github.com/raftlock/raftlock/internal/model/command"
)

// lastHello is what is kept of an initial member's last hello.
type lastHello struct {
	empty       bool // it had no cluster
	incarnation uint64
	reads       command.Format
}

// NoteHello notes whether an initial member has a cluster, and what it reads, by a hello that
// it has said or answered with. The hello must have passed the checks of the handshake.
func (a *Bootstrap) NoteHello(theirs *Hello) {
	if !slices.Contains(a.hello.Initial, theirs.Name) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.heard == nil {
		a.mu.heard = map[string]lastHello{}
	}
	a.mu.heard[theirs.Name] = lastHello{empty: theirs.Members == nil, incarnation: theirs.Incarnation, reads: theirs.Newest()}
}

// Formats returns, by node, the newest format that each member reads that was met so far.
func (a *Bootstrap) Formats() map[uint64]command.Format {
	a.mu.Lock()
	defer a.mu.Unlock()
	formats := map[uint64]command.Format{}
	for name, last := range a.mu.heard {
		if m, known := a.mu.identity.Members[name]; known && m.Incarnation == last.incarnation {
			formats[m.NodeID] = last.reads
		}
	}
	return formats
}

// allEmpty reports whether these members had no cluster when they were last heard.
//
// A member that seems to have lost its disk waits for those that are missing: they may know
// that it was replaced. An empty one cannot know that. It may have ended for the same reason,
// and never come back.
func (a *Bootstrap) allEmpty(names []string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return !slices.ContainsFunc(names, func(name string) bool { return !a.mu.heard[name].empty })
}
