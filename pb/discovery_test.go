package pb

import (
	"strings"
	"testing"
)

func TestDiscoveryKeepsTheContract(t *testing.T) {
	method := File_pb_discovery_proto.Services().Get(0).Methods().Get(0)
	got := map[string]string{string(method.FullName()): signature(method)}
	for _, m := range messagesIn(File_pb_discovery_proto.Messages()) {
		got[name(m)] = strings.Join(fields(m), ", ")
	}
	compare(t, "definition", map[string]string{
		"raftlock.Discovery.WatchVoters": "(WatchVotersRequest) WatchVotersResponse",
		"WatchVotersRequest":             "1 fingerprint:uint64",
		"WatchVotersResponse":            "1 addresses:repeated string, 2 fingerprint:uint64, 3 closing:bool",
	}, got)
}
