package s3arbiter

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

const (
	checkSuffix = ".check"
	// checkInterval bounds the time in which a replaced server or proxy goes unnoticed.
	checkInterval = 10 * time.Minute
	checkContent  = "raftlock tests conditional writes with this object. You may delete it.\n"
	unusedETag    = `"00000000000000000000000000000000"`
)

// checkServer makes writes that the server must refuse. They go to an object of their own, because a server
// that accepts them would overwrite the record. All instances write the same content, so they may check at once.
func (s *store) checkServer(ctx context.Context) error {
	if at := s.checkedAt.Load(); at != nil && time.Since(*at) < checkInterval {
		return nil
	}
	accepted, err := s.accepts(ctx, "")
	if accepted { // the object may have been missing
		accepted, err = s.accepts(ctx, "")
	}
	if err != nil {
		return err
	}
	if accepted {
		return ignoresCondition("If-None-Match")
	}
	if accepted, err = s.accepts(ctx, unusedETag); err != nil {
		return err
	}
	if accepted {
		return ignoresCondition("If-Match")
	}
	s.checkedAt.Store(new(time.Now()))
	return nil
}

// accepts writes the check's object. Only 412 shows that the server has tested the condition.
func (s *store) accepts(ctx context.Context, version string) (bool, error) {
	_, err := s.client.PutObject(ctx, s.conditionalPut(s.key+checkSuffix, version, []byte(checkContent)), withQuickRetries)
	if err != nil && statusOf(err) != http.StatusPreconditionFailed {
		return false, explain(err)
	}
	return err == nil, nil
}

func ignoresCondition(header string) error {
	return fmt.Errorf("the server ignores %s, so a lock could get two holders: %s", header, needsConditionalWrites)
}
