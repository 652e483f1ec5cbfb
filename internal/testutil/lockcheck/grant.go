package lockcheck

import (
	"fmt"
	"slices"

	"github.com/raftlock/raftlock/internal/model/command"
)

// Grant is a lock that a process has, or asks for.
type Grant struct {
	Name  string
	Share command.Share
	Site  string // where the service takes it; empty if a library does
	// Released is set when the process gives it up. A grant that has only expired still counts,
	// because the fencing token covers that case.
	Released bool
}

func (g *Grant) String() string {
	taken := "taken at " + g.Site
	if g.Site == "" {
		taken = "taken in the background"
	}
	if g.Share.IsSet() {
		taken = "shared, " + taken
	}
	return fmt.Sprintf("%q (%s)", g.Name, taken)
}

// excludes reports whether the two cannot be held at the same time.
func (g *Grant) excludes(other *Grant) bool {
	a, b := g.Share, other.Share
	fit := a.IsSet() && b.IsSet() && int64(a.Weight)+int64(b.Weight) <= int64(min(a.Limit, b.Limit))
	return g.Name == other.Name && !fit
}

func anyExcludes(some, others []*Grant) bool {
	return slices.ContainsFunc(some, func(g *Grant) bool { return slices.ContainsFunc(others, g.excludes) })
}

func unreleased(grants []*Grant) []*Grant {
	return slices.DeleteFunc(slices.Clone(grants), func(g *Grant) bool { return g.Released })
}
