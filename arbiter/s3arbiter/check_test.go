package s3arbiter_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
)

var ceph = s3test.Habits{UnquotedETags: true}

func TestCheckCoversTheSpellingInUse(t *testing.T) {
	ignoresUnquoted := func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
		if !strings.Contains(r.Header.Get("If-Match"), `"`) {
			r.Header.Del("If-Match")
		}
		serve(w, r)
		return nil
	}
	inSiteWith(t, "a server that ignores it is refused", ceph, func(t *testing.T, s *site) {
		s.Intercept(ignoresUnquoted)
		wantFailure(t, s.open(), "the server ignores If-Match,")
		time.Sleep(10 * time.Minute)
		wantFailure(t, s.store, "the server ignores If-Match,")
		s.want("first")
	})
	inSite(t, "a lost race does not change it", func(t *testing.T, s *site) {
		hasRaced := false
		s.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
			if r.Header.Get("If-Match") != "" && !hasRaced {
				hasRaced = true
				renew(t, s.open(), 0)
			}
			return ignoresUnquoted(w, r, serve)
		})
		renew(t, s.open(), 2)
	})
	inSite(t, "it follows a new server", func(t *testing.T, s *site) {
		s.UnquotedETags = true
		renew(t, s.store, 2)
		if err := s.store.Swap(t.Context(), s.version, []byte("late")); !errors.Is(err, arbiter.ErrConflict) {
			t.Errorf("a write to an old version gets %v", err)
		}
	})
}

func TestServerThatRefusesEachETagFailsTheCheck(t *testing.T) {
	inSite(t, "", func(t *testing.T, s *site) {
		s.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
			if r.Header.Get("If-Match") != "" {
				r.Header.Set("If-Match", "wrong")
			}
			serve(w, r)
			return nil
		})
		wantFailure(t, s.open(), "refuses a valid conditional write")
	})
}

func TestInstancesCheckAtOnce(t *testing.T) {
	for name, habits := range map[string]s3test.Habits{"Ceph": ceph, "R2": {WriteGap: time.Second}, "versioning": {Versioning: true}} {
		inSiteWith(t, name, habits, func(t *testing.T, s *site) {
			var all sync.WaitGroup
			for range 5 {
				all.Go(func() {
					if _, _, err := s.open().Load(t.Context()); err != nil {
						t.Error(err)
					}
				})
			}
			all.Wait()
		})
	}
}

// A call has time for four requests, as with a short grace period.
func TestCheckOutlastsShortCalls(t *testing.T) {
	inSiteWith(t, "", ceph, func(t *testing.T, s *site) {
		s.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
			select {
			case <-time.After(300 * time.Millisecond):
				serve(w, r)
				return nil
			case <-r.Context().Done():
				return r.Context().Err()
			}
		})
		store, err := s.open(), context.DeadlineExceeded
		for calls := 0; calls < 6 && err != nil; calls++ {
			ctx, cancel := context.WithTimeout(t.Context(), 1250*time.Millisecond)
			_, _, err = store.Load(ctx)
			cancel()
		}
		must(t, err)
	})
}

func TestGoogleIsNamedBehindAnyEndpoint(t *testing.T) {
	inSite(t, "", func(t *testing.T, s *site) {
		s.Intercept(func(w http.ResponseWriter, _ *http.Request, _ http.HandlerFunc) error {
			w.Header().Set("X-GUploader-UploadID", "1")
			s3test.Refuse(w, http.StatusForbidden, "SignatureDoesNotMatch")
			return nil
		})
		wantFailure(t, s.open(), "Google Cloud Storage")
	})
}
