package replica

import "github.com/raftlock/raftlock/internal/model/fsm"

// microsPerToken allows for 100 000 grants a second. With less, the clock would need longer to
// catch up with the tokens, and a recovery's margin for a wrong clock would return later.
const microsPerToken = 10

// floorByClock is where a new term's tokens begin, so that they rise even if all members run on old
// copies of their disks. wall is the clock, and lastWall that of the last entry or 0, both in µs.
//
// Usually that is the clock. But a bootstrap or recovery starts the tokens fsm.TokenLead ahead of it.
// Until the clock has caught up, the floor skips the tokens that may have been granted since the
// last entry. It stays within that lead, so a later recovery still begins above it.
func floorByClock(wall, lastWall, lastToken int64) int64 {
	if lastWall == 0 && lastToken <= wall {
		return wall
	}
	since := max(lastWall, lastToken-fsm.TokenLead) // the token cannot be older
	return max(wall, lastToken+(wall-since)/microsPerToken)
}
