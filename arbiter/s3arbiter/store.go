package s3arbiter

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/raftlock/raftlock/arbiter"
)

// New returns a store that keeps the record in the object with the given key. All instances of a cluster
// must use the same object, and no other cluster may use it. The bucket must exist. Give the arbiter one of its own:
// a bucket of users' files may be published through a CDN, which the store cannot see.
//
// New does not contact the server. If an argument is invalid, embed.Open and each method return an error
// that says so. The store uses the client's endpoint, credentials and middleware, but not its retry policy.
// It closes a connection on which a request has timed out. That connection is the store's own, unless you
// have given the client an HTTPClient that is not the SDK's.
//
// The store checks that the server refuses a write whose If-Match or If-None-Match does not hold, at its
// first use and then every ten minutes. For that it writes a second object, whose key ends in ".check". While the
// check fails, so does each method, and no lock is granted on the strength of that server. At Tigris, it asks
// for the bucket's location just as often, and fails likewise unless the bucket is single-region or multi-region.
// They also fail if the server says that it is SeaweedFS before 4.18, on which two conditional writes can both succeed.
//
// At each start of a member, the store also sends up to three requests without credentials. If anybody may write
// the bucket, each method fails, unless the server also takes a made-up key, as development servers do.
// If anybody may read the record, its versions have [arbiter.PublicPrefix]. At Tigris, they have it unless the server
// says that the bucket is private.
func New(client *s3.Client, bucket, key string) arbiter.Store {
	s := &store{bucket: strings.Clone(bucket), key: strings.Clone(key), checking: make(chan struct{}, 1)}
	if client != nil {
		s.connections = ownHTTPClient(client)
		s.client = ownClient(client, s.connections)
	}
	s.description, s.versions.store = s.describe(), s
	return s
}

type store struct {
	client      *s3.Client
	connections *http.Client // nil if they are the service's
	bucket, key string
	description arbiter.Description
	versions    versionCleaner

	checking  chan struct{}               // is full while a call checks the server
	progress  checkProgress               // belongs to that call
	locatedAt time.Time                   // likewise: when the bucket's location has passed
	checked   atomic.Pointer[passedCheck] // nil until the server has passed
	exposure  atomic.Int32
	atTigris  atomic.Bool
}

func (s *store) String() string { return "s3://" + s.bucket + "/" + s.key }

func (s *store) Describe() arbiter.Description {
	d := s.description
	d.Warnings = s.versions.warned()
	if exposure(s.exposure.Load()) == undisclosed {
		d.Warnings = append(slices.Clip(d.Warnings), undisclosedWarning)
	}
	return d
}

// Close ends the deletions and the store's own connections. A member that starts with this store later probes the bucket's policy again.
func (s *store) Close() error {
	s.versions.drain()
	if s.connections != nil {
		s.connections.CloseIdleConnections()
	}
	s.exposure.Store(int32(unprobed))
	return nil
}

func (s *store) Load(ctx context.Context) ([]byte, string, error) {
	current, isPublic, err := s.load(ctx)
	if isPublic && current.etag != "" {
		return current.content, arbiter.PublicPrefix + current.etag, nil
	}
	return current.content, current.etag, err
}

// LoadFromPrimary takes the object for the primary. A bucket loses no write that it has acknowledged,
// but its replica in another bucket may lack the last ones.
func (s *store) LoadFromPrimary(ctx context.Context) ([]byte, string, arbiter.Primary, error) {
	record, version, err := s.Load(ctx)
	return record, version, arbiter.Primary{ID: hash(s.bucket, s.key)}, err
}

// load reads before it checks the server, because some servers create a missing bucket for a write.
func (s *store) load(ctx context.Context) (_ object, isPublic bool, _ error) {
	if err := s.description.Invalid; err != nil {
		return object{}, false, err
	}
	current, err := s.get(ctx, s.key)
	if err != nil {
		return object{}, false, fmt.Errorf("read %v: %w", s, err)
	}
	select {
	case s.checking <- struct{}{}:
		defer func() { <-s.checking }()
	case <-ctx.Done():
		return object{}, false, fmt.Errorf("check the server of %v: %w", s, ctx.Err())
	}
	if err := s.checkLocation(ctx); err != nil {
		return object{}, false, fmt.Errorf("%v: %w", s, err)
	}
	if err := s.checkServer(ctx); err != nil {
		return object{}, false, fmt.Errorf("write %v%s: %w", s, checkSuffix, err)
	}
	if isPublic, err = s.checkStrangers(ctx, current.etag != ""); err != nil {
		return object{}, false, fmt.Errorf("%v: %w", s, err)
	}
	return current, isPublic, nil
}

// Swap lets the object tell the outcome of a failed write, because a status code cannot. A write may
// take effect although its answer is an error or is lost, and a repeat of it then gets 412.
//
// It also reads before the first write, because some servers accept If-Match for a missing object.
func (s *store) Swap(ctx context.Context, version string, record []byte) error {
	w := write{etag: strings.TrimPrefix(version, arbiter.PublicPrefix), patience: newPatience(ctx)}
	for {
		current, _, err := s.load(ctx)
		switch {
		case err != nil:
			return err
		case w.failed != nil && bytes.Equal(current.content, record):
			if current.versionID != w.replaces { // otherwise the object has had this content before
				s.versions.discard(s.key, w.replaces)
			}
			return nil
		case current.etag != w.etag:
			return fmt.Errorf("write %v: %w", s, w.overtakenBy(current))
		case w.failures == maxAttempts:
			return fmt.Errorf("write %v: %w", s, explainWrite(w.failed))
		case statusOf(w.failed) == http.StatusPreconditionFailed && w.failures == 1: // the server may have been replaced
			s.doubtSpelling()
		}

		w.replaces = current.versionID
		if w.failed = s.replace(ctx, w.etag, record); w.failed == nil {
			s.versions.discard(s.key, w.replaces)
			return nil
		}
		if !w.mayRepeat(ctx) {
			return fmt.Errorf("write %v: %w", s, errors.Join(explainWrite(w.failed), ctx.Err()))
		}
	}
}

// write is the progress of one Swap.
type write struct {
	etag, replaces string // of the expected object: its ETag, and its version's ID
	patience       patience
	failed         error // of the last attempt
	uncertain      error // of an attempt that may have taken effect
	failures       int   // without those from throttling
}

// mayRepeat notes a failed attempt, and pauses before the next.
func (w *write) mayRepeat(ctx context.Context) bool {
	switch {
	case isRefusal(w.failed):
	case isTransient(w.failed):
		w.uncertain = w.failed
	default:
		return false
	}
	if isThrottled(w.failed) {
		return w.patience.afterThrottling(ctx)
	}
	w.failures++
	return sleep(ctx, time.Duration(w.failures-1)*retryPause)
}

// overtakenBy is the outcome if the object has neither the expected content nor the new one.
func (w *write) overtakenBy(current object) error {
	if w.uncertain == nil || current.succeeds(w.etag) {
		return arbiter.ErrConflict
	}
	return fmt.Errorf("the outcome is unknown, because the record has changed since: %w", w.uncertain)
}
