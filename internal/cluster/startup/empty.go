package startup

import (
	"slices"
)

// NoteHello notes whether an initial member has a cluster, by a hello that it has said or
// answered with. The hello must have passed the checks of the handshake.
func (a *Bootstrap) NoteHello(theirs *Hello) {
	if !slices.Contains(a.hello.Initial, theirs.Name) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.empty == nil {
		a.mu.empty = map[string]bool{}
	}
	a.mu.empty[theirs.Name] = theirs.Members == nil
}

// allEmpty reports whether these members had no cluster when they were last heard.
//
// A member that seems to have lost its disk waits for those that are missing: they may know
// that it was replaced. An empty one cannot know that. It may have ended for the same reason,
// and never come back.
func (a *Bootstrap) allEmpty(names []string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return !slices.ContainsFunc(names, func(name string) bool { return !a.mu.empty[name] })
}
