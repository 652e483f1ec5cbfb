package s3arbiter

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// seaweedVersion finds the version in a header such as "SeaweedFS 30GB 4.09".
var seaweedVersion = regexp.MustCompile(`^SeaweedFS\b.*?\b(\d+)\.(\d+)`)

// noteServer takes the Server header of an answer, which also gives a server away behind a name of the user's or a reseller's.
//
// It returns an error for a server that tests a condition when a write arrives, and stores the object later. Such a
// server passes checkServer, and a race of our own writes would expose it only by chance.
func (s *store) noteServer(header string) error {
	if strings.HasPrefix(header, "Tigris") {
		s.atTigris.Store(true)
	}
	found := seaweedVersion.FindStringSubmatch(header)
	if found == nil {
		return nil
	}
	major, _ := strconv.Atoi(found[1]) // too many digits give the largest number
	minor, _ := strconv.Atoi(found[2])
	if slices.Compare([]int{major, minor}, []int{4, 18}) < 0 {
		return fmt.Errorf("the server is %.64q, on which two conditional writes can both succeed, so a lock could get two holders: upgrade SeaweedFS to 4.18 or later", header)
	}
	return nil
}
