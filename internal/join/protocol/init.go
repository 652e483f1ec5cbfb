package protocol

import (
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/model/fsm"
)

// InitRequest has the operator's decisions about a new cluster.
type InitRequest struct {
	Pause      time.Duration `json:"pause_ns"`
	TokenAbove int64         `json:"token_above,omitempty"`
	Expect     int           `json:"expect,omitempty"` // instances; see bootstrap.Decide
}

// Validate refuses values that no cluster can begin with.
func (r InitRequest) Validate() error {
	const maxPause = 10 * 365 * 24 * time.Hour // as for a TTL
	switch {
	case r.Pause < 0 || r.Pause > maxPause:
		return fmt.Errorf("the pause %v is not within 0 and 10 years", r.Pause)
	case r.Expect < 0:
		return fmt.Errorf("the number of instances %d is negative", r.Expect)
	case r.TokenAbove < 0 || r.TokenAbove > fsm.MaxTokenFloor:
		return fmt.Errorf("the token %d is not within 0 and %d", r.TokenAbove, fsm.MaxTokenFloor)
	}
	return nil
}
