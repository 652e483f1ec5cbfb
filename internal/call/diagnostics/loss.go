package diagnostics

import (
	"fmt"
	"time"

	"github.com/raftlock/raftlock/pb"
)

// CauseOf says why a holder could not renew.
func CauseOf(loss *pb.Loss) pb.Event_Cause {
	switch {
	case loss.GetNotRenewed():
		return pb.Event_NOT_RENEWED
	case loss.GetSchedulingDelay() != nil:
		return pb.Event_BUSY_HOST
	case loss.GetPaused() != nil:
		return pb.Event_PAUSED
	}
	return pb.Event_CUT_OFF
}

// Explain puts CauseOf into words. The holder's error and the cluster's event use the same ones.
func Explain(loss *pb.Loss) string {
	switch CauseOf(loss) {
	case pb.Event_NOT_RENEWED:
		return "the holder was running, but did not renew the lock: its work outlasted the TTL or the maximum hold time"
	case pb.Event_BUSY_HOST:
		return fmt.Sprintf("the holder's host was busy: its goroutines waited up to %v for a processor (package pace prevents that)", loss.GetSchedulingDelay().AsDuration().Truncate(10*time.Millisecond))
	case pb.Event_PAUSED:
		return fmt.Sprintf("the holder's process was paused for at least %v", loss.GetPaused().AsDuration().Truncate(10*time.Millisecond))
	}
	return "the holder could not reach the cluster"
}

// Cause is the text of Explain as a part of a holder's error.
type Cause string

func (c Cause) Error() string { return string(c) }
