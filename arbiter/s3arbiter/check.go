package s3arbiter

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
)

const (
	checkSuffix = ".check"
	// checkInterval bounds the time in which a replaced server or proxy goes unnoticed.
	checkInterval = 10 * time.Minute
	unusedETag    = `"00000000000000000000000000000000"`
)

// A spelling is how a server wants an ETag in If-Match.
type spelling int

const (
	asReceived spelling = iota
	unquoted            // Ceph sends quotes, but compares without them
)

func (sp spelling) of(etag string) string {
	if sp == asReceived {
		return etag
	}
	return strings.Trim(etag, `"`)
}

// passedCheck says that a server has refused wrong conditions in a spelling, and has accepted a right one.
type passedCheck struct {
	at       time.Time
	spelling spelling
	inDoubt  bool // it has refused a right one since
}

// spelling is valid after checkServer has succeeded.
func (s *store) spelling() spelling { return s.checked.Load().spelling }

// doubtSpelling makes the next call find the spelling again.
func (s *store) doubtSpelling() {
	s.checked.Store(&passedCheck{spelling: s.spelling(), inDoubt: true})
}

// checkProgress lets a check outlast one call, because a short grace period may leave time for only a few requests.
type checkProgress struct {
	refusesExisting  bool // If-None-Match works
	acceptsRightETag bool
	spelling         spelling
	replaced         string // the ID of the version that the right ETag has replaced
}

// checkServer tests conditional writes. They go to an object of their own, because a server that ignores
// the conditions would overwrite the record. Later checks leave out the right condition, which each Swap tests.
func (s *store) checkServer(ctx context.Context) error {
	if last := s.checked.Load(); last != nil && time.Since(last.at) < checkInterval {
		return nil
	}
	err := s.checkOnce(ctx)
	for attempt := 1; attempt < maxAttempts && errors.Is(err, errCheckMissing); attempt++ { // another instance may have tested deletions
		err = s.checkOnce(ctx)
	}
	return err
}

func (s *store) checkOnce(ctx context.Context) error {
	last, p := s.checked.Load(), &s.progress
	if last != nil && !last.inDoubt {
		p.acceptsRightETag, p.spelling = true, last.spelling
	}
	err := s.continueCheck(ctx, p)
	if err == nil {
		s.checked.Store(&passedCheck{at: time.Now(), spelling: p.spelling})
		s.versions.discard(s.checkKey(), p.replaced)
	}
	if !isTimeout(err) {
		*p = checkProgress{}
	}
	return err
}

func (s *store) continueCheck(ctx context.Context, p *checkProgress) error {
	for attempt := 1; !p.refusesExisting; attempt++ {
		accepted, err := s.accepts(ctx, "", checkContent())
		switch {
		case err != nil:
			return err
		case accepted && attempt == maxAttempts: // before, the object may have been missing, or deleted again
			return ignoresCondition("If-None-Match")
		}
		p.refusesExisting = !accepted
	}
	if !p.acceptsRightETag {
		written, err := s.rewriteCheck(ctx, p.spelling)
		p.spelling = written.spelling
		if err != nil {
			return err
		}
		p.acceptsRightETag, p.replaced = true, written.replaced
	}
	accepted, err := s.accepts(ctx, p.spelling.of(unusedETag), checkContent())
	if accepted {
		return ignoresCondition("If-Match")
	}
	return err
}

// A rewrite is a write of the check's object that the server has accepted.
type rewrite struct {
	spelling spelling
	content  []byte
	replaced string // the version's ID
}

var (
	errRefusesRightETag = errors.New(refusesValidWrite)
	errCheckMissing     = errors.New("the object is missing right after a write: the server must read what was last written, so put no cache in front of it")
)

// rewriteCheck replaces the check's object under a right condition, in the first spelling that the server accepts.
// Other instances may do so at the same time. So a refusal counts only if the object has not changed.
func (s *store) rewriteCheck(ctx context.Context, first spelling) (rewrite, error) {
	var refused object
	for try := (rewrite{spelling: first}); ; {
		current, err := s.get(ctx, s.checkKey())
		switch {
		case err != nil:
			return try, err
		case current.etag == "":
			return try, errCheckMissing
		case current.etag != refused.etag:
		case try.spelling == unquoted:
			return try, errRefusesRightETag
		default:
			try.spelling = unquoted
		}
		try.content, try.replaced = checkContent(), current.versionID
		if accepted, err := s.accepts(ctx, try.spelling.of(current.etag), try.content); accepted || err != nil {
			return try, err
		}
		refused = current
	}
}

// accepts writes the check's object. Only 412 shows that the server has tested the condition.
func (s *store) accepts(ctx context.Context, etag string, content []byte) (bool, error) {
	err := patiently(ctx, func(ctx context.Context) error {
		_, err := s.client.PutObject(ctx, s.conditionalPut(s.checkKey(), etag, content))
		return err
	})
	if codeOf(err) == "NoSuchKey" {
		return false, errCheckMissing
	}
	if err != nil && statusOf(err) != http.StatusPreconditionFailed {
		return false, explainWrite(err)
	}
	return err == nil, nil
}

func (s *store) checkKey() string { return s.key + checkSuffix }

// checkContent never repeats, so each write changes the ETag.
func checkContent() []byte {
	return fmt.Appendf(nil, "raftlock tests conditional writes with this object. You may delete it. %s\n", rand.Text())
}

func ignoresCondition(header string) error {
	return fmt.Errorf("the server ignores %s, so a lock could get two holders: %s", header, needsConditionalWrites)
}
