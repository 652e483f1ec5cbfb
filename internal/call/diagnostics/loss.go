package diagnostics

import (
	"fmt"
	"time"

	"github.com/raftlock/raftlock/pb"
)

// Explain says why a holder could not renew. The holder's error and the cluster's event use the same words.
func Explain(loss *pb.Loss) string {
	if loss.GetNotRenewed() {
		return "the holder was running, but did not renew the lock: its work outlasted the TTL or the maximum hold time"
	}
	if delay := loss.GetSchedulingDelay(); delay != nil {
		return fmt.Sprintf("the holder's host was busy: its goroutines waited up to %v for a processor (package pace prevents that)", delay.AsDuration().Truncate(10*time.Millisecond))
	}
	if loss.GetPaused() == nil {
		return "the holder could not reach the cluster"
	}
	return fmt.Sprintf("the holder's process was paused for at least %v", loss.GetPaused().AsDuration().Truncate(10*time.Millisecond))
}

// Cause is the text of Explain as a part of a holder's error.
type Cause string

func (c Cause) Error() string { return string(c) }
