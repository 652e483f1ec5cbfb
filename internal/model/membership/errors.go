package membership

import (
	"fmt"

	"github.com/raftlock/raftlock/internal/base/errtext"
)

// The errors that end a member, or keep it from opening. Package raftlock explains them.
var (
	ErrDiskLost     = errtext.New("data directory is not the one this cluster knows")
	ErrRemoved      = errtext.New("member was removed from the cluster")
	ErrWrongCluster = errtext.New("configuration does not fit the cluster")
)

// ErrPlaceKept is ErrRemoved for a member whose name has a place: it was replaced, or the
// name was added again.
var ErrPlaceKept = fmt.Errorf("%w, and its name was added again", ErrRemoved)

// ErrPlaceUnknown is ErrRemoved from a peer that cannot tell whether the name has a place.
var ErrPlaceUnknown = fmt.Errorf("%w, or replaced", ErrRemoved)

// Removed is the error that ends a member which is none any more.
func Removed(placeKept bool) error {
	if placeKept {
		return ErrPlaceKept
	}
	return ErrRemoved
}

// RemovedRemedy is what the operator of a removed member can do.
const RemovedRemedy = "its data directory can no longer be used; to reuse the name, start the member with an empty one, " +
	"after AddMember (raftlock member add) if it was removed"
