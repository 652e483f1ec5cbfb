package deadlock

import (
	"fmt"
	"strings"

	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/pb"
)

// Advice says what to do about a deadlock. It leaves out a forced release, after which both holders would go on working.
func Advice(d *pb.Deadlock) string {
	return "raftlock does not break it: restart one of these holders. " + Prevention(d)
}

// Prevention says how to change the program. No order of locks helps a holder that waits for its own lock.
func Prevention(d *pb.Deadlock) string {
	const (
		order   = "take the locks in the same order everywhere, or together with client.And if none of them is shared."
		release = "release a lock before you take it again. Locks are not reentrant, and a read lock cannot be upgraded."
	)
	own := 0
	for _, link := range d.GetLinks() {
		if link.GetWaitsFor() == link.GetLockId() {
			own++
		}
	}
	switch own {
	case 0:
		return "To prevent it, " + order
	case len(d.GetLinks()):
		return "To prevent it, " + release
	}
	return "To prevent it, " + order + " Also " + release
}

// Describe lists the links of a deadlock for people.
func Describe(d *pb.Deadlock) string {
	var parts []string
	for _, link := range d.GetLinks() {
		wanted := "a lock that you may not see"
		if link.GetWaitsFor() != "" {
			wanted = `"` + link.GetWaitsFor() + `"`
		}
		parts = append(parts, fmt.Sprintf(`%s holds "%s" and waits for %s`, diagnostics.ShortName(link.GetHolder()), link.GetLockId(), wanted))
	}
	if d.GetPartial() {
		parts = append(parts, "other holders are not shown")
	}
	return strings.Join(parts, "; ")
}
