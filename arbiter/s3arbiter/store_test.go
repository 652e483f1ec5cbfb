package s3arbiter_test

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/s3arbiter"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

const key, fakeURL = "raftlock/tusd", "http://127.0.0.1:9"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func credentials(secret string) aws.CredentialsProviderFunc {
	return func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{AccessKeyID: s3test.AccessKey, SecretAccessKey: secret}, nil
	}
}

func newClient(url string, transport s3.HTTPClient) *s3.Client {
	return s3.New(s3.Options{BaseEndpoint: &url, UsePathStyle: true, Region: s3test.Region, Credentials: credentials(s3test.SecretKey), HTTPClient: transport})
}

// site is a bucket that has the record "first".
type site struct {
	*s3test.Fake
	t       *testing.T
	store   arbiter.Store
	version string
}

func inSite(t *testing.T, name string, test func(*testing.T, *site)) {
	inSiteWith(t, name, s3test.Habits{}, test)
}

func inSiteWith(t *testing.T, name string, habits s3test.Habits, test func(*testing.T, *site)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := &site{Fake: &s3test.Fake{Habits: habits}, t: t}
			s.store = s.open()
			defer s.store.(io.Closer).Close()
			s.version = s.write("first")
			synctest.Wait()
			test(t, s)
		})
	})
}

func (s *site) open() arbiter.Store {
	return s3arbiter.New(newClient(fakeURL, s.Fake), s3test.Bucket, key)
}

// write replaces the record, and returns its new version.
func (s *site) write(record string) string {
	s.t.Helper()
	_, version, err := s.store.Load(s.t.Context())
	must(s.t, err)
	must(s.t, s.store.Swap(s.t.Context(), version, []byte(record)))
	_, version, err = s.store.Load(s.t.Context())
	must(s.t, err)
	return version
}

func (s *site) want(record string) {
	s.t.Helper()
	s.Intercept(nil)
	if got, _, err := s.open().Load(s.t.Context()); err != nil || string(got) != record {
		s.t.Errorf("the record is %q, want %q: %v", got, record, err)
	}
}

// onNextWrite passes the next write of the record to hook. Requests that hook causes are served as usual.
func (s *site) onNextWrite(hook s3test.Hook) {
	s.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
		if !writesRecord(r) {
			serve(w, r)
			return nil
		}
		s.Intercept(nil)
		return hook(w, r, serve)
	})
}

func writesRecord(r *http.Request) bool {
	return r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, key)
}

// wantFailure checks that neither method takes a fault for a missing record, or for a conflict.
func wantFailure(t *testing.T, store arbiter.Store, text string) {
	t.Helper()
	_, _, err := store.Load(t.Context())
	wantUnknown(t, err, text)
	wantUnknown(t, store.Swap(t.Context(), "", []byte("refused")), text)
}

func wantUnknown(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || errors.Is(err, arbiter.ErrConflict) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q that is no conflict", err, text)
	}
}

// renew writes new records, each within the time that a member allows by default. It returns the last version.
func renew(t *testing.T, store arbiter.Store, times int) (version string) {
	t.Helper()
	_, version, err := store.Load(t.Context())
	must(t, err)
	for range times {
		ctx, cancel := context.WithTimeout(t.Context(), requestLimit)
		defer cancel()
		record := rand.Text()
		must(t, store.Swap(ctx, version, []byte(record)))
		var got []byte
		if got, version, err = store.Load(ctx); string(got) != record {
			t.Fatalf("the record is %q, want %q: %v", got, record, err)
		}
	}
	return version
}

const requestLimit = 7500 * time.Millisecond

func TestConforms(t *testing.T) {
	for name, habits := range map[string]s3test.Habits{
		"Amazon": {}, "Ceph": {UnquotedETags: true}, "versioning": {Versioning: true}, "false versions": {FalseVersions: true},
		"encryption": {DemandsEncryption: true}, "public reads": {PublicReads: true}, "no login": {NoLogin: true},
	} {
		t.Run(name, func(t *testing.T) {
			conforms(t, s3.New(newClient(fakeURL, &s3test.Fake{Habits: habits}).Options(), askForEncryption))
		})
	}
}

// The suite has subtests, so it cannot use virtual time.
func TestLongConformsAtOneWriteASecond(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	conforms(t, newClient(fakeURL, &s3test.Fake{Habits: s3test.Habits{WriteGap: time.Second}}))
}

func TestSwapTellsWhatBecameOfAFailedWrite(t *testing.T) {
	const success, conflict, unknown = "success", "conflict", "unknown"
	const noAnswer = 0
	for _, c := range []struct {
		name        string
		takesEffect bool
		others      []string // other instances write these before the answer
		status      int
		outcome     string
		record      string
	}{
		{"the request is lost", false, nil, noAnswer, success, "ours"},
		{"the answer is lost", true, nil, noAnswer, success, "ours"},
		{"the answer is lost, and another write follows", true, []string{"theirs"}, noAnswer, unknown, "theirs"},
		{"the request is lost, and another write wins", false, []string{"theirs"}, noAnswer, conflict, "theirs"},
		{"500 before the write", false, nil, 500, success, "ours"},
		{"500 after the write", true, nil, 500, success, "ours"},
		{"500 after the write, and another follows", true, []string{"theirs"}, 500, unknown, "theirs"},
		{"500 for the loser of a race", false, []string{"theirs"}, 500, conflict, "theirs"},
		{"500, and two other writes", false, []string{"theirs", "later"}, 500, unknown, "later"},
		{"409 for both writers", false, nil, 409, success, "ours"},
		{"409 for the loser of a race", false, []string{"theirs", "later"}, 409, conflict, "later"},
		{"412 for the loser of a race", false, []string{"theirs", "later"}, 412, conflict, "later"},
		{"412 for a proxy's repeat", true, nil, 412, success, "ours"},
	} {
		inSite(t, c.name, func(t *testing.T, s *site) {
			s.onNextWrite(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
				if c.takesEffect {
					serve(httptest.NewRecorder(), r)
				}
				for _, record := range c.others {
					s.write(record)
				}
				if c.status == noAnswer {
					return io.ErrUnexpectedEOF
				}
				s3test.Refuse(w, c.status, map[int]string{409: "ConditionalRequestConflict", 412: "PreconditionFailed", 500: "InternalError"}[c.status])
				return nil
			})
			err := s.store.Swap(t.Context(), s.version, []byte("ours"))
			outcome := unknown
			if err == nil {
				outcome = success
			} else if errors.Is(err, arbiter.ErrConflict) {
				outcome = conflict
			}
			if outcome != c.outcome {
				t.Errorf("got %v, want %s", err, c.outcome)
			}
			s.want(c.record)
		})
	}
}

func TestDeletedRecordIsAConflict(t *testing.T) {
	remove := func(s *site) {
		_, err := newClient(fakeURL, s.Fake).DeleteObject(s.t.Context(), &s3.DeleteObjectInput{Bucket: new(s3test.Bucket), Key: new(key)})
		must(s.t, err)
	}
	swap := func(s *site) {
		if err := s.store.Swap(s.t.Context(), s.version, []byte("ours")); !errors.Is(err, arbiter.ErrConflict) {
			s.t.Errorf("got %v, want a conflict", err)
		}
		s.want("")
	}
	inSite(t, "during the write", func(_ *testing.T, s *site) {
		s.onNextWrite(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
			remove(s)
			serve(w, r)
			return nil
		})
		swap(s)
	})
	inSite(t, "at a server that would create it", func(_ *testing.T, s *site) {
		remove(s)
		s.onNextWrite(without("If-Match"))
		swap(s)
	})
}

func without(header string) s3test.Hook {
	return func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
		r.Header.Del(header)
		serve(w, r)
		return nil
	}
}

func TestServerThatIgnoresAConditionIsRefused(t *testing.T) {
	for _, header := range []string{"If-Match", "If-None-Match"} {
		inSite(t, header+" beside a running cluster", func(t *testing.T, s *site) {
			s.Intercept(without(header))
			newcomer := s.open()
			wantFailure(t, newcomer, "the server ignores "+header+",")
			wantUnknown(t, newcomer.Swap(t.Context(), s.version, []byte("refused")), "two holders")
			s.want("first")
			must(t, newcomer.Swap(t.Context(), s.version, []byte("the server is repaired")))
		})
		inSite(t, header+" after a change of the server", func(t *testing.T, s *site) {
			s.Intercept(without(header))
			time.Sleep(10 * time.Minute)
			wantFailure(t, s.store, "the server ignores "+header+",")
		})
		inSite(t, header+" in an empty bucket", func(t *testing.T, s *site) {
			s.Fake = new(s3test.Fake)
			s.Intercept(without(header))
			wantFailure(t, s.open(), "the server ignores "+header+",")
			s.want("")
		})
	}
}

func TestCheckTakesOnly412ForProof(t *testing.T) {
	for status, code := range map[int]string{409: "ConditionalRequestConflict", 500: "InternalError", 503: "SlowDown"} {
		inSite(t, code, func(t *testing.T, s *site) {
			var refusals atomic.Int32
			s.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
				if r.Method == http.MethodPut && refusals.Add(-1) >= 0 {
					s3test.Refuse(w, status, code)
				} else {
					serve(w, r)
				}
				return nil
			})
			refusals.Store(100)
			wantFailure(t, s.open(), code)
			refusals.Store(2) // other instances check at the same time
			_, _, err := s.open().Load(t.Context())
			must(t, err)
		})
	}
}

func TestErrorsNameTheCure(t *testing.T) {
	for _, c := range []struct {
		method     string
		status     int
		code, cure string
	}{
		{"GET", 404, "NoSuchBucket", "the bucket does not exist"},
		{"GET", 404, "", "the client's endpoint"},
		{"GET", 200, "", "is an S3 server"},
		{"GET", 301, "PermanentRedirect", `AWS_REGION, to "eu-west-1"`},
		{"GET", 400, "AuthorizationHeaderMalformed", "the wrong region"},
		{"GET", 403, "AccessDenied", "s3:ListBucket"},
		{"GET", 403, "InvalidAccessKeyId", "credentials"},
		{"GET", 400, "ExpiredToken", "credentials"},
		{"GET", 403, "RequestTimeTooSkewed", "clock"},
		{"GET", 0, "", "no answer from the server"},
		{"PUT", 403, "AccessDenied", "s3:PutObject"},
		{"PUT", 403, "AccessDenied", "demands encryption"},
		{"PUT", 429, "TooManyRequests", "slow down"},
		{"PUT", 501, "NotImplemented", "use a server with conditional writes"},
	} {
		inSite(t, c.cure, func(t *testing.T, s *site) {
			s.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
				w.Header().Set("X-Amz-Bucket-Region", "eu-west-1")
				switch {
				case r.Method != c.method:
					serve(w, r)
				case c.status == 0:
					return io.ErrUnexpectedEOF
				case c.code == "":
					w.WriteHeader(c.status)
				default:
					s3test.Refuse(w, c.status, c.code)
				}
				return nil
			})
			wantFailure(t, s.open(), c.cure)
			wantFailure(t, s.open(), "s3://uploads/raftlock/tusd")
		})
	}
	inSite(t, "the right ETag is refused", func(t *testing.T, s *site) {
		s.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
			if writesRecord(r) {
				r.Header.Set("If-Match", "W/"+s.version)
			}
			serve(w, r)
			return nil
		})
		wantUnknown(t, s.store.Swap(t.Context(), s.version, []byte("ours")), "refuses a valid conditional write")
	})
}

func TestSkewedClockIsCorrected(t *testing.T) {
	inSite(t, "by an hour", func(t *testing.T, s *site) {
		s.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
			now := time.Now().Add(time.Hour).UTC()
			w.Header().Set("Date", now.Format(http.TimeFormat))
			signed, err := time.Parse("20060102T150405Z", r.Header.Get("X-Amz-Date"))
			if now.Sub(signed).Abs() > 15*time.Minute {
				s3test.Refuse(w, http.StatusForbidden, "RequestTimeTooSkewed")
			} else {
				serve(w, r)
			}
			return err
		})
		must(t, s.store.Swap(t.Context(), s.version, []byte("ours")))
	})
}

func TestOtherObjectIsLeftAlone(t *testing.T) {
	for name, content := range map[string]string{"empty": "", "large": strings.Repeat("x", arbiter.MaxRecordBytes+1)} {
		inSite(t, name, func(t *testing.T, s *site) {
			_, err := newClient(fakeURL, s.Fake).PutObject(t.Context(), &s3.PutObjectInput{Bucket: new(s3test.Bucket), Key: new(key), Body: strings.NewReader(content)})
			must(t, err)
			wantFailure(t, s.store, "give the arbiter another key")
		})
	}
}
