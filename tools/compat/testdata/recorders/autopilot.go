package autopilot

import (
	"fmt"
	"testing"
)

func samples(*testing.T) map[string][]byte {
	return map[string][]byte{
		"steps.txt": fmt.Appendln(nil, Wait, Add, Remove, Replace, Transfer,
			TooFew, TooMany, Closing, Dead, DiskLost, Zones, Stalled, Silent, CatchingUp, NoReport, NoSuccessor, Resigned, Ephemeral),
	}
}
