package nodebackend

import "github.com/raftlock/raftlock/internal/model/fsm"

// NewTable makes the real lock table. TestMain sets it, because only an external test may
// import the root package.
var NewTable func() fsm.Machine
