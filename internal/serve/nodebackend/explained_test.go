package nodebackend

import (
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/failure"
)

func TestExplanationOfTheLeaderReachesTheCallerOfAnotherMember(t *testing.T) {
	for _, sent := range []*failure.Failure{failure.Paused(time.Minute), failure.UnrecordedTTL(time.Minute), failure.PublicArbiter, failure.WorkUnsaved} {
		got := &failure.Failure{Code: sent.Code, Message: sent.Message} // as between members
		got.SetPublicDetails(sent.PublicDetails())
		err := ErrorOf("Acquire", got, nil).(*client.ClientError)
		if !strings.Contains(err.Error(), sent.Message) || err.Details["explained"] != "" {
			t.Errorf("%q becomes %v, with %v", sent.Message, err, err.Details)
		}
	}
}
