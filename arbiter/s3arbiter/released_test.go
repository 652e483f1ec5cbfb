package s3arbiter_test

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/testutil/released"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
)

// A releasedObject has replaced the record "first".
type releasedObject struct {
	Header        http.Header
	Body, Primary string
}

func eachReleasedObject(t *testing.T, test func(*testing.T, *site, releasedObject)) {
	released.Each(t, "object.json", func(t *testing.T, file string) {
		var object releasedObject
		must(t, json.Unmarshal(released.Read(t, file), &object))
		inSite(t, "bucket", func(t *testing.T, s *site) { test(t, s, object) })
	})
}

// request reads or writes the record's object without a store.
func (s *site) request(method string, header http.Header, body string) *http.Response {
	r, err := http.NewRequest(method, fakeURL+"/"+s3test.Bucket+"/"+key, strings.NewReader(body))
	must(s.t, err)
	maps.Copy(r.Header, header)
	r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential="+s3test.AccessKey+"/")
	answer, err := s.Do(r)
	must(s.t, err)
	return answer
}

func TestReleasedObjectOpens(t *testing.T) {
	eachReleasedObject(t, func(t *testing.T, s *site, object releasedObject) {
		s.request(http.MethodPut, object.Header, object.Body)
		record, _, primary, err := s.open().(arbiter.PrimaryStore).LoadFromPrimary(t.Context())
		if err != nil || string(record) != object.Body || primary.ID != object.Primary {
			t.Errorf("got %q at the primary %q, want the sample at %q: %v", record, primary.ID, object.Primary, err)
		}
		s.write("next")
		s.want("next")
	})
}

// In a rollout, the release reads our object, and learns from its metadata whether its own write was lost.
func TestReleasedObjectIsWhatWeWrite(t *testing.T) {
	eachReleasedObject(t, func(t *testing.T, s *site, object releasedObject) {
		s.write(object.Body)
		ours := s.request(http.MethodGet, nil, "")
		if body, err := io.ReadAll(ours.Body); err != nil || string(body) != object.Body {
			t.Errorf("we store %q: %v", body, err)
		}
		for name, want := range object.Header {
			if got := ours.Header[name]; !slices.Equal(got, want) {
				t.Errorf("our %s is %q, want %q", name, got, want)
			}
		}
	})
}
