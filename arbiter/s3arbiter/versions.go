package s3arbiter

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
)

const (
	// maxDiscarded bounds the versions that wait while deletions fail.
	maxDiscarded = 1000
	deleteLimit  = 10 * time.Second
	// drainLimit is how long Close waits for the last deletions.
	drainLimit = time.Second
)

// A version is one state of an object in a bucket with versioning.
type version struct{ key, id string }

// isDeletable is false for the ID "null", which the current version can get again once versioning is suspended.
func isDeletable(id string) bool { return id != "" && id != "null" }

// A versionCleaner deletes replaced versions. Its goroutine runs only while there are some.
type versionCleaner struct {
	store    *store
	isTested bool // the server deletes only the named version; this belongs to the goroutine

	mu            sync.Mutex
	queue         []version
	done          chan struct{} // nil while no goroutine runs
	cancel        context.CancelFunc
	deniedAt      time.Time
	hasNoVersions bool
	warnings      []string
}

// discard takes a version that a write has replaced. It does not wait.
func (c *versionCleaner) discard(key, id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !isDeletable(id) || c.hasNoVersions || time.Since(c.deniedAt) < checkInterval {
		return
	}
	if len(c.queue) < maxDiscarded {
		c.queue = append(c.queue, version{key, id})
	}
	if c.done == nil {
		ctx, cancel := context.WithCancel(context.Background())
		c.done, c.cancel = make(chan struct{}), cancel
		go c.run(ctx, c.queue[0])
	}
}

func (c *versionCleaner) run(ctx context.Context, next version) {
	for more := true; more; {
		next, more = c.advance(c.clean(ctx, next))
	}
}

// advance takes the outcome of a deletion. After a transient failure, the next write starts another attempt.
func (c *versionCleaner) advance(err error) (next version, more bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err == nil:
		c.queue = c.queue[1:]
	case errors.Is(err, errIgnoresVersion), statusOf(err) == http.StatusNotImplemented:
		c.queue, c.hasNoVersions = nil, true
	case isDenied(err):
		c.queue, c.deniedAt = nil, time.Now()
		if c.warnings == nil {
			c.warnings = []string{fmt.Sprintf("old versions of %v pile up, until the server slows down or refuses writes: allow s3:DeleteObjectVersion "+
				"for that key and for that key with %s, or use a bucket without versioning and Object Lock: %v", c.store, checkSuffix, err)}
		}
	}
	if err == nil && len(c.queue) > 0 {
		return c.queue[0], true
	}
	c.cancel()
	close(c.done)
	c.done = nil
	return version{}, false
}

func (c *versionCleaner) clean(ctx context.Context, v version) error {
	ctx, cancel := context.WithTimeout(ctx, deleteLimit)
	defer cancel()
	if !c.isTested {
		if err := c.testDeletion(ctx); err != nil {
			return err
		}
		c.isTested = true
	}
	return c.delete(ctx, v)
}

var (
	errIgnoresVersion = errors.New("the server deletes the object instead of the version")
	errInconclusive   = errors.New("the test of deletions must be repeated")
)

// testDeletion tries a deletion on the check's object. A server may name versions although it keeps none,
// and ignore the ID in a deletion. That would remove the record.
func (c *versionCleaner) testDeletion(ctx context.Context) error {
	s := c.store
	written, err := s.rewriteCheck(ctx, s.spelling())
	if err == nil && !isDeletable(written.replaced) { // it is from before versioning
		written, err = s.rewriteCheck(ctx, s.spelling())
	}
	if err != nil {
		return err
	}
	if !isDeletable(written.replaced) { // versioning is suspended
		return errInconclusive
	}
	if err := c.delete(ctx, version{s.checkKey(), written.replaced}); err != nil {
		return err
	}
	switch current, err := s.get(ctx, s.checkKey()); {
	case err != nil:
		return err
	case current.etag == "":
		return errIgnoresVersion
	case !bytes.Equal(current.content, written.content): // another instance has written it
		return errInconclusive
	}
	return nil
}

func (c *versionCleaner) delete(ctx context.Context, v version) error {
	err := patiently(ctx, func(ctx context.Context) error {
		_, err := c.store.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &c.store.bucket, Key: &v.key, VersionId: &v.id})
		return err
	})
	if statusOf(err) == http.StatusNotFound { // a lifecycle rule was faster
		return nil
	}
	return err
}

// drain ends the goroutine, after a moment for the version that the last write has replaced.
func (c *versionCleaner) drain() {
	c.mu.Lock()
	done, cancel := c.done, c.cancel
	c.mu.Unlock()
	if done != nil {
		defer time.AfterFunc(drainLimit, cancel).Stop()
		<-done
	}
}

func (c *versionCleaner) warned() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.warnings
}
