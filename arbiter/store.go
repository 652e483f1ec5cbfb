package arbiter

import (
	"context"
	"errors"
)

// MaxRecordBytes is the size of the largest record that a [Store] must accept.
const MaxRecordBytes = 96 << 10

// PublicPrefix begins each version of a record that anybody may read. Members then keep the errors of jobs
// out of that record, and refuse client.Once, whose names it would show. The mark is part of the version,
// because even a wrapper that hides all else of its store passes that on.
const PublicPrefix = "public:"

// ErrConflict is returned by [Store.Swap] if the record no longer has the expected version. The
// caller loads it again.
var ErrConflict = errors.New("the arbiter's record has changed")

// A Store holds the one record of a cluster. All instances of the cluster must use the same record,
// and no other cluster may use it.
//
// The methods may be called concurrently, and must return soon after ctx ends. If a Store is also
// an [io.Closer], a member calls Close when it ends, to free what the Store has reserved. The Store
// must still work after that, because several members may share it.
//
// A store may also be a [PrimaryStore], a [WorkStore] or a [DescribedStore]. A store around another one is a [Wrapper].
type Store interface {
	// Load returns the record and its version, as of the latest Swap that has succeeded. It must
	// not read from a cache or a replica. If there is no record, it returns nil, "" and no error.
	Load(ctx context.Context) (record []byte, version string, err error)

	// Swap atomically and durably replaces the record, if that still has the given version. The
	// version "" creates a record that does not exist. Otherwise, Swap changes nothing and returns
	// an error that matches [ErrConflict]. After any other error the outcome is unknown, and the
	// write may still take effect later, under the same condition.
	//
	// The record is UTF-8 text without NUL. It is never empty, and differs from all earlier ones.
	// Each Swap gives the record a version that it has never had, even before a deletion.
	Swap(ctx context.Context, version string, record []byte) error
}
