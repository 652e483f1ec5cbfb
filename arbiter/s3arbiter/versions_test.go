package s3arbiter_test

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

var versioning = s3test.Habits{Versioning: true}

// onDeletion passes the deletions of versions to hook.
func (s *site) onDeletion(hook s3test.Hook) {
	s.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
		if r.URL.Query().Has("versionId") {
			return hook(w, r, serve)
		}
		serve(w, r)
		return nil
	})
}

func (s *site) wantVersions(most, warnings int) {
	s.t.Helper()
	time.Sleep(time.Minute)
	if got := arbiter.Describe(s.store).Warnings; s.Versions() > most || len(got) != warnings {
		s.t.Errorf("the bucket has %d versions, and the store warns: %q", s.Versions(), got)
	}
}

// Three replicas write every 1.7 s. One of them restarts each hour, and some answers are lost.
func TestDayLeavesAHandfulOfVersions(t *testing.T) {
	t.Parallel()
	inSiteWith(t, "", versioning, func(t *testing.T, s *site) {
		var requests atomic.Int64
		s.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
			if requests.Add(1)%97 == 0 {
				serve(httptest.NewRecorder(), r)
				return io.ErrUnexpectedEOF
			}
			serve(w, r)
			return nil
		})
		stores, interval := []arbiter.Store{s.store, s.open(), s.open()}, testsize.Pick(5*time.Minute, 1700*time.Millisecond)
		for hour := range 24 {
			for i := range int(time.Hour / interval) {
				renew(t, stores[i%3], 1)
				time.Sleep(interval)
			}
			must(t, stores[hour%3].(io.Closer).Close())
			stores[hour%3] = s.open()
		}
		s.wantVersions(5, 0)
	})
}

func TestDeletionsDelayNoWrite(t *testing.T) {
	inSiteWith(t, "", versioning, func(t *testing.T, s *site) {
		s.onDeletion(func(_ http.ResponseWriter, r *http.Request, _ http.HandlerFunc) error {
			<-r.Context().Done()
			return r.Context().Err()
		})
		begun := time.Now()
		renew(t, s.store, 20)
		if took := time.Since(begun); took > 0 {
			t.Errorf("the writes have taken %v", took)
		}
		must(t, s.store.(io.Closer).Close())
		if took := time.Since(begun); took > time.Second {
			t.Errorf("Close has taken %v", took)
		}
		s.Intercept(nil)
		renew(t, s.store, 1)
		s.wantVersions(2, 0)
	})
}

func TestDeniedDeletionWarnsOnce(t *testing.T) {
	for code, status := range map[string]int{"AccessDenied": 403, "InvalidRequest": 400} { // the second is MinIO's for Object Lock
		inSiteWith(t, code, versioning, func(t *testing.T, s *site) {
			var attempts atomic.Int32
			s.onDeletion(func(w http.ResponseWriter, _ *http.Request, _ http.HandlerFunc) error {
				attempts.Add(1)
				s3test.Refuse(w, status, code)
				return nil
			})
			for range 25 {
				renew(t, s.store, 1)
				s.wantVersions(27, 1)
			}
			if warning := arbiter.Describe(s.store).Warnings[0]; !strings.Contains(warning, "s3:DeleteObjectVersion") || attempts.Load() != 3 {
				t.Errorf("after %d attempts: %s", attempts.Load(), warning)
			}
			s.Intercept(nil)
			time.Sleep(10 * time.Minute)
			renew(t, s.store, 20)
			s.wantVersions(27, 1)
		})
	}
}

func TestCurrentVersionIsNeverDeleted(t *testing.T) {
	inSiteWith(t, "by a server that ignores the ID", s3test.Habits{FalseVersions: true}, func(t *testing.T, s *site) {
		s.write("second")
		s.wantVersions(2, 0)
		s.want("second")
	})
	inSiteWith(t, "after a write that has failed", versioning, func(t *testing.T, s *site) {
		s.onNextWrite(func(w http.ResponseWriter, _ *http.Request, _ http.HandlerFunc) error {
			s3test.Refuse(w, http.StatusForbidden, "AccessDenied")
			return nil
		})
		wantUnknown(t, s.store.Swap(t.Context(), s.version, []byte("refused")), "s3:PutObject")
		synctest.Wait()
		s.want("first")
	})
	inSiteWith(t, "after a failed write of the same content", versioning, func(t *testing.T, s *site) {
		s.onNextWrite(func(w http.ResponseWriter, _ *http.Request, _ http.HandlerFunc) error {
			s3test.Refuse(w, http.StatusInternalServerError, "InternalError")
			return nil
		})
		must(t, s.store.Swap(t.Context(), s.version, []byte("first")))
		synctest.Wait()
		s.want("first")
	})
	inSiteWith(t, "while versioning is suspended", versioning, func(t *testing.T, s *site) {
		s.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
			if r.URL.Query().Has("versionId") {
				t.Errorf("a deletion of %v", r.URL)
			}
			answer := httptest.NewRecorder()
			serve(answer, r)
			maps.Copy(w.Header(), answer.Header())
			w.Header().Set("X-Amz-Version-Id", "null")
			w.WriteHeader(answer.Code)
			_, err := answer.Body.WriteTo(w)
			return err
		})
		renew(t, s.store, 2)
	})
}
