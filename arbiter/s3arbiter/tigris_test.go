package s3arbiter_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/s3arbiter"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
)

func tigris(location string) s3test.Habits {
	return s3test.Habits{Server: "Tigris OS", Location: location, IsPublic: "false"}
}

// onLocation passes each question for the bucket's location to hook.
func (s *site) onLocation(hook func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc)) {
	s.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
		if r.URL.Query().Has("location") {
			hook(w, r, serve)
		} else {
			serve(w, r)
		}
		return nil
	})
}

func TestTigrisBucketWithStaleRegionsIsRefused(t *testing.T) {
	for _, location := range []string{"global", "iad,sjc", "auto", "us-east-1", ""} {
		t.Run("new in "+location, func(t *testing.T) {
			fake := &s3test.Fake{Habits: tigris(location)}
			wantFailure(t, s3arbiter.New(newClient(fakeURL, fake), s3test.Bucket, key), "a single-region or multi-region bucket")
			if n := fake.Versions(); n != 0 {
				t.Errorf("the store has written %d objects", n)
			}
		})
	}
	inSiteWith(t, "after a change of its location", tigris("iad"), func(t *testing.T, s *site) {
		s.Location = "global"
		wantFailure(t, s.open(), `location at Tigris is "global"`)
		time.Sleep(10 * time.Minute)
		wantFailure(t, s.store, `location at Tigris is "global"`)
		s.Location = "iad"
		s.want("first")
		renew(t, s.store, 1)
	})
}

func TestTigrisMustTellTheLocation(t *testing.T) {
	for text, status := range map[string]int{
		"allow s3:GetBucketLocation":     http.StatusForbidden,
		"find out the bucket's location": http.StatusBadGateway,
	} {
		inSiteWith(t, http.StatusText(status), tigris("iad"), func(t *testing.T, s *site) {
			s.onLocation(func(w http.ResponseWriter, _ *http.Request, _ http.HandlerFunc) { s3test.Refuse(w, status, "Refused") })
			wantFailure(t, s.open(), text)
		})
	}
}

func TestTigrisKeepsItsVerdictWithoutANewAnswer(t *testing.T) {
	refuse := func(w http.ResponseWriter, _ *http.Request, _ http.HandlerFunc) {
		s3test.Refuse(w, http.StatusInternalServerError, "InternalError")
	}
	inSiteWith(t, "accepted", tigris("iad"), func(t *testing.T, s *site) {
		s.onLocation(refuse)
		time.Sleep(10 * time.Minute)
		renew(t, s.store, 2)
	})
	inSiteWith(t, "refused", tigris("iad"), func(t *testing.T, s *site) {
		s.Location = "global"
		time.Sleep(10 * time.Minute)
		wantFailure(t, s.store, `location at Tigris is "global"`)
		s.onLocation(refuse)
		wantFailure(t, s.store, "find out the bucket's location")
	})
}

func TestOnlyTigrisIsAskedForTheLocation(t *testing.T) {
	for name, c := range map[string]struct {
		habits    s3test.Habits
		questions int
	}{
		"single-region":  {tigris("fra"), 1},
		"multi-region":   {tigris("usa"), 1},
		"another server": {s3test.Habits{Server: "AmazonS3", Location: "global"}, 0},
	} {
		inSiteWith(t, name, c.habits, func(t *testing.T, s *site) {
			questions := 0
			s.onLocation(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
				questions++
				serve(w, r)
			})
			if renew(t, s.open(), 3); questions != c.questions {
				t.Errorf("the store has asked %d times, want %d", questions, c.questions)
			}
		})
	}
}

func TestTigrisBucketIsPrivateOnlyIfTigrisSaysSo(t *testing.T) {
	for name, c := range map[string]struct {
		server, answer  string
		isPublic, warns bool
	}{
		"private":        {"Tigris OS", "false", false, false},
		"public":         {"Tigris OS", "true", true, false},
		"denied":         {"Tigris OS", "", true, true},
		"another server": {"AmazonS3", "", false, false},
	} {
		inSiteWith(t, name, s3test.Habits{Server: c.server, Location: "iad", IsPublic: c.answer}, func(t *testing.T, s *site) {
			for _, version := range []string{s.version, renew(t, s.open(), 2)} { // the first is from a start without a record
				if strings.HasPrefix(version, arbiter.PublicPrefix) != c.isPublic {
					t.Errorf("the version is %s", version)
				}
			}
			if got := arbiter.Describe(s.store).Warnings; strings.Contains(strings.Join(got, " "), "allow s3:GetBucketPolicyStatus") != c.warns {
				t.Errorf("the warnings are %q", got)
			}
		})
	}
	inSiteWith(t, "a failure is no answer", tigris("iad"), func(t *testing.T, s *site) {
		s.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
			if r.URL.Query().Has("policyStatus") {
				s3test.Refuse(w, http.StatusBadGateway, "BadGateway")
			} else {
				serve(w, r)
			}
			return nil
		})
		store := s.open()
		wantFailure(t, store, "GetBucketPolicyStatus")
		s.Intercept(nil)
		if version := renew(t, store, 1); strings.HasPrefix(version, arbiter.PublicPrefix) {
			t.Errorf("the version is %s", version)
		}
	})
}
