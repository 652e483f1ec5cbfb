// Package s3test has S3 servers for tests: one in memory, and real ones on the loopback interface.
// It does not link the AWS SDK, so that every module can use it.
package s3test

import (
	"crypto/md5"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"time"
)

// Bucket is the only bucket of a [Fake].
const Bucket = "uploads"

// A Fake answers path-style reads and writes of objects as Amazon documents them, unless it has other habits. It
// checks the access key, but no signature. It opens no socket, so it works in virtual time. The zero value has no objects.
type Fake struct {
	Habits // set them before the first request

	mu      sync.Mutex
	objects map[string][]object // the versions of each key, the current one last
	writes  int
	hook    Hook
}

type object struct {
	body    []byte
	header  http.Header // nil for a delete marker
	id      string
	written time.Time
}

// A Hook handles a request in place of the fake, which is serve. If it returns an error, the client gets no answer.
type Hook func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error

// Intercept sends all further requests to hook, which may be nil.
func (f *Fake) Intercept(hook Hook) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hook = hook
}

// Versions counts the versions of all objects.
func (f *Fake) Versions() (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, versions := range f.objects {
		n += len(versions)
	}
	return n
}

// Do makes the fake the HTTP client of the SDK.
func (f *Fake) Do(r *http.Request) (*http.Response, error) {
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	f.mu.Lock()
	hook := f.hook
	f.mu.Unlock()
	w := httptest.NewRecorder()
	if hook == nil {
		f.ServeHTTP(w, r)
	} else if err := hook(w, r, f.ServeHTTP); err != nil {
		return nil, err
	}
	response := w.Result()
	response.Request = r
	return response, nil
}

// ServeHTTP answers without the hook.
func (f *Fake) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var body []byte
	if r.Body != nil {
		body, _ = io.ReadAll(r.Body) // a test notices a short one
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	key, inBucket := strings.CutPrefix(r.URL.Path, "/"+Bucket+"/")
	current := f.current(key)
	if f.Server != "" {
		w.Header().Set("Server", f.Server)
	}
	if status, code := f.refusal(r); status != 0 {
		Refuse(w, status, code)
		return
	}
	switch {
	case r.Method == http.MethodHead && r.URL.Path == "/"+Bucket:
	case r.URL.Query().Has("location") && strings.Trim(r.URL.Path, "/") == Bucket:
		_, _ = fmt.Fprintf(w, "<LocationConstraint>%s</LocationConstraint>", f.Location)
	case r.URL.Query().Has("policyStatus") && f.IsPublic == "":
		Refuse(w, http.StatusForbidden, "AccessDenied")
	case r.URL.Query().Has("policyStatus"):
		_, _ = fmt.Fprintf(w, "<PolicyStatus><IsPublic>%s</IsPublic></PolicyStatus>", f.IsPublic)
	case !inBucket:
		Refuse(w, http.StatusNotFound, "NoSuchBucket")
	case r.Method == http.MethodDelete:
		f.delete(key, r.URL.Query().Get("versionId"))
		w.WriteHeader(http.StatusNoContent)
	case current.header == nil && (r.Method == http.MethodGet || r.Header.Get("If-Match") != ""):
		Refuse(w, http.StatusNotFound, "NoSuchKey")
	case r.Method == http.MethodGet:
		maps.Copy(w.Header(), current.header)
		_, _ = w.Write(current.body)
	case time.Since(current.written) < f.WriteGap:
		Refuse(w, http.StatusTooManyRequests, "TooManyRequests")
	case !f.meetsConditions(r, current.header.Get("ETag")):
		Refuse(w, http.StatusPreconditionFailed, "PreconditionFailed")
	default:
		maps.Copy(w.Header(), f.put(key, body, r.Header))
	}
}

func (f *Fake) current(key string) object {
	if versions := f.objects[key]; len(versions) > 0 {
		return versions[len(versions)-1]
	}
	return object{}
}

func (f *Fake) put(key string, body []byte, request http.Header) (answer http.Header) {
	o := object{body: body, header: http.Header{}, written: time.Now()}
	o.header.Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum(body)))
	for name, values := range request {
		if strings.HasPrefix(strings.ToLower(name), "x-amz-meta-") {
			o.header.Set(name, values[0])
		}
	}
	f.writes++
	if f.Versioning || f.FalseVersions {
		o.id = fmt.Sprint("v", f.writes)
		o.header.Set("X-Amz-Version-Id", o.id)
	}
	if f.objects == nil {
		f.objects = map[string][]object{}
	}
	if !f.Versioning {
		delete(f.objects, key)
	}
	f.objects[key] = append(f.objects[key], o)
	return o.header
}

func (f *Fake) delete(key, id string) {
	switch {
	case !f.Versioning || f.objects[key] == nil:
		delete(f.objects, key)
	case id == "":
		f.objects[key] = append(f.objects[key], object{})
	default:
		f.objects[key] = slices.DeleteFunc(f.objects[key], func(o object) bool { return o.id == id })
	}
}

// Refuse answers with one of S3's error codes.
func Refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>refused</Message></Error>", code)
}
