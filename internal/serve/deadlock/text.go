package deadlock

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/pb"
)

// Advice says what to do about a deadlock. It leaves out a forced release, after which both holders would go on working.
const Advice = "raftlock does not break it: restart one of these holders. " +
	"To prevent it, take the locks in the same order everywhere, or together with client.And."

// Describe lists the links of a deadlock for people.
func Describe(d *pb.Deadlock) string {
	var parts []string
	for _, link := range d.GetLinks() {
		wanted := "a lock that you may not see"
		if link.GetWaitsFor() != "" {
			wanted = strconv.Quote(link.GetWaitsFor())
		}
		parts = append(parts, fmt.Sprintf("%s holds %q and waits for %s", diagnostics.ShortName(link.GetHolder()), link.GetLockId(), wanted))
	}
	if d.GetPartial() {
		parts = append(parts, "other holders are not shown")
	}
	return strings.Join(parts, "; ")
}
