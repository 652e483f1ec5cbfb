package instance

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/join/liverecovery"
	"github.com/raftlock/raftlock/internal/join/mandate"
)

// The sample sets every key. The ids are too large for a JSON number.
func samples(*testing.T) map[string][]byte {
	const id, cluster = 1<<63 + 1, 1<<63 + 3
	return map[string][]byte{"state.json": orPanic(json.Marshal(state{
		ID: id, Name: "web-1", KnowsCluster: true, Cluster: cluster, Promise: "0f1e", Pause: time.Second, Discard: true,
		Address: "web-1.test:7101", CopyOf: "web-2.test:7101", Roster: 9, HeardOf: cluster, Arbiter: 11, Generation: 12, Confirmed: 12, NeedsMandate: true, Secret: "generated",
		ClosedAs: mandate.WriteID{Generation: 12, Sequence: 13, Nonce: 1<<63 + 5},
		Recovery: liverecovery.Attempt{ID: 1<<63 + 4, Stopped: true, Choice: liverecovery.Choice{Instance: id, Label: "web-1@000004"}},
	}))}
}
