package membership

import (
	"errors"
)

// The errors that end a member, or keep it from opening. Package raftlock explains them.
var (
	ErrDiskLost     = errors.New("raftlock: data directory is not the one this cluster knows")
	ErrRemoved      = errors.New("raftlock: member was removed from the cluster")
	ErrWrongCluster = errors.New("raftlock: configuration does not fit the cluster")
)

// RemovedRemedy is what the operator of a removed member can do.
const RemovedRemedy = "its data directory is of no use any more; to have a member of this name again, start it with an empty one, " +
	"after AddMember (raftlock member add) if it was removed"
