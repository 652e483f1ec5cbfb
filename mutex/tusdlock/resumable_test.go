package tusdlock_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tus/tusd/v2/pkg/filestore"
	"github.com/tus/tusd/v2/pkg/handler"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/mutex/tusdlock"
	"github.com/raftlock/raftlock/testcluster"
)

func TestStatusOfAnInterruptedUpload(t *testing.T) {
	for _, c := range []struct {
		cause  string
		status int
	}{
		{"an outage", http.StatusServiceUnavailable}, {"a closed client", http.StatusServiceUnavailable}, {"another request", http.StatusBadRequest},
	} {
		synctest.Test(t, func(t *testing.T) {
			defer time.Sleep(time.Minute) // tusd's goroutines outlive their requests
			cluster, dir := testcluster.New(t, 3), t.TempDir()
			machine := cluster.Client()
			first, second := resumableServer(machine, dir), resumableServer(cluster.Client(), dir)
			upload := call(first, "POST", "/", nil, "Upload-Length", "10").Header().Get("Location")
			body, line := io.Pipe()
			status := make(chan int)
			go func() { status <- call(first, "PATCH", upload, body, "Upload-Offset", "0").Code }()
			must(io.WriteString(line, "hello"))

			switch c.cause {
			case "an outage":
				machine.Cut()
				time.AfterFunc(12*time.Second, machine.Mend)
			case "a closed client":
				_ = machine.Close()
			default:
				call(second, "HEAD", upload, nil)
			}
			if got := <-status; got != c.status {
				t.Errorf("after %s, the status is %d, want %d", c.cause, got, c.status)
			}
			if rest := call(second, "PATCH", upload, io.NopCloser(strings.NewReader("world")), "Upload-Offset", "5"); rest.Code != http.StatusNoContent {
				t.Errorf("after %s, the rest gets %d", c.cause, rest.Code)
			}
		})
	}
}

func TestStatusOfAWaitInVain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Minute) // tusd's goroutines outlive their requests
		cluster := testcluster.New(t, 1)
		server := resumableServer(cluster.Client(), t.TempDir())
		upload := call(server, "POST", "/", nil, "Upload-Length", "10").Header().Get("Location")
		lock, _ := locked(t, tusdlock.New(cluster.Client(), "upload/"), path.Base(upload))
		if got := call(server, "HEAD", upload, nil).Code; got != http.StatusServiceUnavailable {
			t.Errorf("the status is %d, want 503", got)
		}
		if err := lock.Unlock(); err != nil {
			t.Error(err)
		}
		if got := call(server, "HEAD", upload, nil).Code; got != http.StatusOK {
			t.Errorf("the retry gets %d", got)
		}
	})
}

func resumableServer(locks client.RaftLockClient, dir string) http.Handler {
	composer := handler.NewStoreComposer()
	filestore.New(dir).UseIn(composer)
	composer.UseLocker(tusdlock.New(locks, "upload/"))
	tusd := must(handler.NewHandler(handler.Config{BasePath: "/", StoreComposer: composer}))
	return tusdlock.Resumable(http.StripPrefix("/", tusd))
}

// call is a request without a socket.
func call(server http.Handler, method, url string, body io.ReadCloser, headers ...string) *httptest.ResponseRecorder {
	request, answer := httptest.NewRequest(method, url, body), httptest.NewRecorder()
	request.Header.Set("Tus-Resumable", "1.0.0")
	if body != nil {
		request.Header.Set("Content-Type", "application/offset+octet-stream")
	}
	for i := 0; i < len(headers); i += 2 {
		request.Header.Set(headers[i], headers[i+1])
	}
	server.ServeHTTP(answer, request)
	return answer
}
