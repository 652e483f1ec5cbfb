package localsocket

import (
	"encoding/json"
	"fmt"
	"io"
)

const (
	greetingFormat = 1
	maxGreeting    = 16 << 10
)

// Greeting describes an instance. It is sent as one line of JSON.
type Greeting struct {
	Format   int    `json:"raftlock_local"`
	Instance string `json:"instance"`
	Program  string `json:"program"`
	// Arbiter is the name of the arbiter's record. Location is a hash of that name and its database,
	// and Cluster the cluster's id. Each is "" if it is not known.
	Arbiter  string `json:"arbiter"`
	Location string `json:"location"`
	Cluster  string `json:"cluster"`
	// Address is the one that the instance advertises, and Listens that of its listener for clients, if any.
	Address string `json:"address"`
	Listens string `json:"listens"`
}

// SameCluster reports whether two instances are known to belong together. A copy of a database may
// have the same cluster id, and containers may mean different databases by the same location.
func (g Greeting) SameCluster(other Greeting) bool {
	known := false
	for _, pair := range [][2]string{{g.Cluster, other.Cluster}, {g.Location, other.Location}} {
		if pair[0] == "" || pair[1] == "" {
			continue
		}
		if pair[0] != pair[1] {
			return false
		}
		known = true
	}
	return known
}

// Send writes the greeting in the current format.
func (g Greeting) Send(w io.Writer) error {
	g.Format = greetingFormat
	return json.NewEncoder(w).Encode(g)
}

// readGreeting reads single bytes, because what follows the line belongs to gRPC.
func readGreeting(r io.Reader) (g Greeting, err error) {
	var line []byte
	for next := []byte{0}; next[0] != '\n' && len(line) < maxGreeting; line = append(line, next[0]) {
		if _, err := io.ReadFull(r, next); err != nil {
			return Greeting{}, err
		}
	}
	if err := json.Unmarshal(line, &g); err != nil {
		return Greeting{}, fmt.Errorf("read its greeting: %w", err)
	}
	if g.Format != greetingFormat {
		return Greeting{}, fmt.Errorf("its greeting has the unknown version %d: use the raftlock command of its release", g.Format)
	}
	return g, nil
}
