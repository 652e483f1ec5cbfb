package instance

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/cluster/autopilot"
)

// Together, the samples set every key. The ids are too large for a JSON number.
func samples(*testing.T) map[string][]byte {
	const id, node, cluster = 1<<63 + 1, 1<<63 + 2, 1<<63 + 3
	from := &autopilot.Report{
		ID: id, Name: "web-1", Address: "web-1.test:7101", Zone: "a", Closing: true, Node: node, Voter: true,
		Met: true, Cluster: cluster, Promise: "0f1e", AutoPause: time.Minute,
	}
	files := map[string][]byte{}
	for name, value := range map[string]any{
		"state":           state{ID: id, Name: "web-1", Met: true, Cluster: cluster, Promise: "0f1e", Pause: time.Second, Discard: true},
		"message-report":  message{From: from, ClusterName: "billing", Leader: "web-2.test:7101", Ready: true},
		"message-tunnel":  message{From: from, ClusterName: "billing", Tunnel: true},
		"message-init":    message{Init: &InitRequest{Pause: time.Second, TokenAbove: 7}},
		"message-refusal": message{Error: autopilot.ErrMet.Error(), Final: true},
		"message-view": message{From: from, ClusterName: "billing", View: &view{
			Index: 9, Term: 4, Leader: from.Address, LeaderName: from.Name, LeaderClients: "web-1.test:7001", Pause: time.Second,
			Seats:     []autopilot.Seat{{Name: from.Name, Address: from.Address, Node: node, Voter: true}, {Name: "vacant"}},
			Instances: []autopilot.Report{*from},
			Next:      autopilot.Step{Action: autopilot.Add, Name: "web-3", Address: "web-3.test:7101", Reason: autopilot.Closing, About: from.Name},
		}},
	} {
		files[name+".json"] = orPanic(json.Marshal(value))
	}
	return files
}
