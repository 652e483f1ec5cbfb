package s3arbiter_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/s3arbiter"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
)

func isOfAStranger(r *http.Request) bool {
	return !strings.Contains(r.Header.Get("Authorization"), s3test.AccessKey+"/")
}

func TestStrangersAreProbedOnceAtEachStart(t *testing.T) {
	for name, c := range map[string]struct {
		habits   s3test.Habits
		isPublic bool
		probes   int
	}{
		"private":  {s3test.Habits{}, false, 3},
		"readable": {s3test.Habits{PublicReads: true}, true, 3},
		"no login": {s3test.Habits{NoLogin: true}, false, 2},
	} {
		inSiteWith(t, name, c.habits, func(t *testing.T, s *site) {
			probes := 0
			s.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
				if isOfAStranger(r) {
					probes++
				}
				if isOfAStranger(r) && r.Method != http.MethodGet && !strings.HasSuffix(r.URL.Path, ".check") || "http://"+r.URL.Host != fakeURL {
					t.Errorf("%s %v", r.Method, r.URL)
				}
				serve(w, r)
				return nil
			})
			must(t, s.store.(io.Closer).Close())
			renew(t, s.store, 2)
			time.Sleep(time.Hour)
			version := renew(t, s.store, 2)
			for _, version := range []string{s.version, version} { // the first is from a start without a record
				if strings.HasPrefix(version, arbiter.PublicPrefix) != c.isPublic || probes != c.probes {
					t.Errorf("the version is %s, after %d probes", version, probes)
				}
			}
		})
	}
}

func TestWritableBucketIsRefused(t *testing.T) {
	for name, habits := range map[string]s3test.Habits{"writes": {PublicWrites: true}, "deletions": {PublicDeletes: true}} {
		inSite(t, name, func(t *testing.T, s *site) {
			s.Habits = habits
			wantFailure(t, s.open(), "deny anonymous writes")
			s.Habits = s3test.Habits{}
			s.want("first")
		})
	}
}

func TestProbeNeedsAClearAnswer(t *testing.T) {
	answerStrangers := func(s *site, method string, status int) {
		s.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
			if isOfAStranger(r) && (method == "" || r.Method == method) {
				w.WriteHeader(status)
			} else {
				serve(w, r)
			}
			return nil
		})
	}
	for _, method := range []string{http.MethodPut, http.MethodDelete, http.MethodGet} {
		inSiteWith(t, "502 for "+method, s3test.Habits{PublicReads: true}, func(t *testing.T, s *site) {
			answerStrangers(s, method, http.StatusBadGateway)
			store := s.open()
			wantFailure(t, store, "without credentials")
			s.Intercept(nil)
			if version := renew(t, store, 1); !strings.HasPrefix(version, arbiter.PublicPrefix) {
				t.Errorf("the version is %s", version)
			}
		})
	}
	for _, status := range []int{http.StatusOK, http.StatusFound, http.StatusBadRequest, http.StatusUnauthorized} { // a login page, or a refusal
		inSite(t, http.StatusText(status), func(t *testing.T, s *site) {
			answerStrangers(s, "", status)
			if version := renew(t, s.open(), 1); strings.HasPrefix(version, arbiter.PublicPrefix) {
				t.Errorf("the version is %s", version)
			}
		})
	}
}

func TestProbeFollowsNoRedirect(t *testing.T) {
	login := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("another server gets %s %v", r.Method, r.URL)
	}))
	defer login.Close()
	bucket := new(s3test.Fake)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isOfAStranger(r) {
			http.Redirect(w, r, login.URL, http.StatusTemporaryRedirect)
		} else {
			bucket.ServeHTTP(w, r)
		}
	}))
	defer server.Close()
	store := s3arbiter.New(newClient(server.URL, nil), s3test.Bucket, key)
	must(t, store.Swap(t.Context(), "", []byte("first")))
	if version := renew(t, store, 0); strings.HasPrefix(version, arbiter.PublicPrefix) {
		t.Errorf("the version is %s", version)
	}
}

func TestPolicyThatDemandsEncryption(t *testing.T) {
	inSite(t, "", func(t *testing.T, s *site) {
		s.DemandsEncryption = true
		wantFailure(t, s.open(), "ServerSideEncryption")
		renew(t, s3arbiter.New(s3.New(newClient(fakeURL, s.Fake).Options(), askForEncryption), s3test.Bucket, key), 2)
	})
}
