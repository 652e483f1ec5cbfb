package s3arbiter

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/raftlock/raftlock/arbiter"
)

const (
	// maxWrites is how often one Swap sends its write.
	maxWrites = 4
	// retryPause is short, because a member gives each call only an eighth of its grace period.
	retryPause = 100 * time.Millisecond
)

// New returns a store that keeps the record in the object with the given key. All instances of a cluster
// must use the same object, and no other cluster may use it. The bucket must exist.
//
// New does not contact the server. If an argument is invalid, embed.Open and each method return an error
// that says so. The store uses the client's endpoint, credentials and connections, but not its retry policy.
//
// The store checks that the server refuses a write whose If-Match or If-None-Match does not hold, at its
// first use and then every ten minutes. For that it writes a second object, whose key ends in ".check". While the
// check fails, so does each method, and no lock is granted on the strength of that server.
func New(client *s3.Client, bucket, key string) arbiter.Store {
	s := &store{client: client, bucket: strings.Clone(bucket), key: strings.Clone(key)}
	s.description = s.describe()
	return s
}

type store struct {
	client      *s3.Client
	bucket, key string
	description arbiter.Description
	checkedAt   atomic.Pointer[time.Time] // nil until the server has passed the check
}

func (s *store) String() string { return "s3://" + s.bucket + "/" + s.key }

func (s *store) Describe() arbiter.Description { return s.description }

func (s *store) Load(ctx context.Context) ([]byte, string, error) {
	current, err := s.load(ctx)
	return current.record, current.version, err
}

// LoadFromPrimary takes the object for the primary. A bucket loses no write that it has acknowledged,
// but its replica in another bucket may lack the last ones.
func (s *store) LoadFromPrimary(ctx context.Context) ([]byte, string, arbiter.Primary, error) {
	record, version, err := s.Load(ctx)
	return record, version, arbiter.Primary{ID: hash(s.bucket, s.key)}, err
}

// load reads before it checks the server, because some servers create a missing bucket for a write.
func (s *store) load(ctx context.Context) (object, error) {
	if err := s.description.Invalid; err != nil {
		return object{}, err
	}
	current, err := s.get(ctx)
	if err != nil {
		return object{}, fmt.Errorf("read %v: %w", s, err)
	}
	if err := s.checkServer(ctx); err != nil {
		return object{}, fmt.Errorf("write %v%s: %w", s, checkSuffix, err)
	}
	return current, nil
}

// Swap lets the object tell the outcome of a failed write, because a status code cannot. A write may
// take effect although its answer is an error or is lost, and a repeat of it then gets 412.
//
// It also reads before the first write, because some servers accept If-Match for a missing object.
func (s *store) Swap(ctx context.Context, version string, record []byte) error {
	var failed, uncertain error // uncertain is of a write that may have taken effect
	for writes := 0; ; writes++ {
		current, err := s.load(ctx)
		switch {
		case err != nil:
			return err
		case writes > 0 && bytes.Equal(current.record, record):
			return nil
		case current.version == version && writes < maxWrites:
		case current.version == version:
			return fmt.Errorf("write %v: %w", s, explain(failed))
		case uncertain == nil, current.succeeds(version):
			return fmt.Errorf("write %v: %w", s, arbiter.ErrConflict)
		default:
			return fmt.Errorf("write %v: the outcome is unknown, because the record has changed since: %w", s, uncertain)
		}

		failed = s.replace(ctx, version, record)
		switch {
		case failed == nil:
			return nil
		case isTransient(failed):
			uncertain = failed
		case !isRefusal(failed):
			return fmt.Errorf("write %v: %w", s, explain(failed))
		}
		select {
		case <-time.After(time.Duration(writes) * retryPause):
		case <-ctx.Done():
			return fmt.Errorf("write %v: %w", s, errors.Join(ctx.Err(), cmp.Or(uncertain, failed)))
		}
	}
}
