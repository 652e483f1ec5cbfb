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
	"strings"
	"sync"
)

// Bucket is the only bucket of a [Fake].
const Bucket = "uploads"

// A Fake answers path-style reads and writes of objects as Amazon documents them. It checks no signature.
// It opens no socket, so it works in virtual time. The zero value has no objects.
type Fake struct {
	mu      sync.Mutex
	objects map[string]object
	hook    Hook
}

type object struct {
	body   []byte
	header http.Header
}

// A Hook handles a request in place of the fake, which is serve. If it returns an error, the client gets no answer.
type Hook func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error

// Intercept sends all further requests to hook, which may be nil.
func (f *Fake) Intercept(hook Hook) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hook = hook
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
		f.serve(w, r)
	} else if err := hook(w, r, f.serve); err != nil {
		return nil, err
	}
	response := w.Result()
	response.Request = r
	return response, nil
}

func (f *Fake) serve(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	key, inBucket := strings.CutPrefix(r.URL.Path, "/"+Bucket+"/")
	stored, exists := f.objects[key]
	ifMatch := r.Header.Get("If-Match")
	switch {
	case r.Method == http.MethodHead && r.URL.Path == "/"+Bucket:
	case !inBucket:
		Refuse(w, http.StatusNotFound, "NoSuchBucket")
	case r.Method == http.MethodDelete:
		delete(f.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case !exists && (r.Method == http.MethodGet || ifMatch != ""):
		Refuse(w, http.StatusNotFound, "NoSuchKey")
	case r.Method == http.MethodGet:
		maps.Copy(w.Header(), stored.header)
		_, _ = w.Write(stored.body)
	case exists && r.Header.Get("If-None-Match") == "*", ifMatch != "" && ifMatch != stored.header.Get("ETag"):
		Refuse(w, http.StatusPreconditionFailed, "PreconditionFailed")
	default:
		f.put(key, r)
	}
}

func (f *Fake) put(key string, r *http.Request) {
	o := object{header: http.Header{}}
	if r.Body != nil {
		o.body, _ = io.ReadAll(r.Body) // it is in memory
	}
	o.header.Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum(o.body)))
	for name, values := range r.Header {
		if strings.HasPrefix(strings.ToLower(name), "x-amz-meta-") {
			o.header.Set(name, values[0])
		}
	}
	if f.objects == nil {
		f.objects = map[string]object{}
	}
	f.objects[key] = o
}

// Refuse answers with one of S3's error codes.
func Refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>refused</Message></Error>", code)
}
