package tusdlock_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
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

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// serve starts a tusd that keeps its uploads in dir, and returns its URL.
func serve(t *testing.T, locks client.RaftLockClient, dir string) string {
	composer := handler.NewStoreComposer()
	filestore.New(dir).UseIn(composer)
	composer.UseLocker(tusdlock.New(locks, "upload/", client.WithTTL(time.Hour)))
	tusd := must(handler.NewHandler(handler.Config{BasePath: "/", StoreComposer: composer, NetworkTimeout: time.Hour}))
	server := httptest.NewServer(http.StripPrefix("/", tusd))
	t.Cleanup(server.Close)
	return server.URL + "/"
}

// send makes a request of the tus protocol. headers are names and values.
func send(t *testing.T, method, url string, body io.Reader, headers ...string) *http.Response {
	req := must(http.NewRequestWithContext(t.Context(), method, url, body))
	req.Header.Set("Tus-Resumable", "1.0.0")
	if body != nil {
		req.Header.Set("Content-Type", "application/offset+octet-stream")
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return &http.Response{Status: err.Error()}
	}
	res.Body.Close()
	return res
}

func TestUploadIsResumedAtAnotherServer(t *testing.T) {
	c, dir := testcluster.New(t, 3), t.TempDir()
	first, second := serve(t, c.ClientOn(0), dir), serve(t, c.ClientOn(1), dir)
	id := path.Base(send(t, "POST", first, nil, "Upload-Length", "11").Header.Get("Location"))
	stored := func() string { return string(must(os.ReadFile(filepath.Join(dir, id)))) }

	// The client's connection hangs after the first bytes, so the first server keeps the lock.
	body, line := io.Pipe()
	defer line.Close()
	hanging := make(chan *http.Response, 1)
	go func() { hanging <- send(t, "PATCH", first+id, body, "Upload-Offset", "0") }()
	must(io.WriteString(line, "hello "))
	for limit := time.Now().Add(time.Minute); stored() != "hello "; time.Sleep(time.Millisecond) {
		if time.Now().After(limit) {
			t.Fatalf("the first server has stored %q", stored())
		}
	}

	res := send(t, "HEAD", second+id, nil)
	if res.Header.Get("Upload-Offset") != "6" {
		t.Fatalf("HEAD: %s, %v", res.Status, res.Header)
	}
	if res = send(t, "PATCH", second+id, strings.NewReader("world"), "Upload-Offset", "6"); res.StatusCode != http.StatusNoContent {
		t.Errorf("PATCH: %s", res.Status)
	}
	_, _ = io.WriteString(line, "stale") // the server may have hung up
	line.Close()
	if res = <-hanging; res.StatusCode == http.StatusNoContent {
		t.Error("the first request was not interrupted")
	}
	if stored() != "hello world" {
		t.Errorf("the upload is %q", stored())
	}
}

// locked returns a lock that is held, and a channel that is closed when it is asked back.
func locked(t *testing.T, locker handler.Locker, id string) (handler.Lock, chan struct{}) {
	t.Helper()
	lock, asked := must(locker.NewLock(id)), make(chan struct{})
	if err := lock.Lock(t.Context(), func() { close(asked) }); err != nil {
		t.Fatal(err)
	}
	return lock, asked
}

func TestWaiterOfTheSameServerAsksAndTimesOut(t *testing.T) {
	for _, id := range []string{"plain", strings.Repeat("long", 100), "new\nline\xff"} {
		synctest.Test(t, func(t *testing.T) {
			locker := tusdlock.New(testcluster.New(t, 1).Client(), "upload/")
			lock, asked := locked(t, locker, id)
			other, otherAsked := locked(t, locker, id+"2")
			short, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := must(locker.NewLock(id)).Lock(short, nil); !errors.Is(err, handler.ErrLockTimeout) {
				t.Errorf("a wait in vain: %v", err)
			}
			<-asked
			if err := errors.Join(lock.Unlock(), other.Unlock()); err != nil || lock.Unlock() == nil {
				t.Errorf("Unlock returns %v, or a second one succeeds", err)
			}
			select {
			case <-otherAsked:
				t.Error("a lock that nobody has waited for is asked back")
			case <-time.After(time.Second):
			}
		})
	}
}

func TestLossInterruptsTheRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		machine := testcluster.New(t, 1).Client()
		lock, asked := locked(t, tusdlock.New(machine, "upload/"), "a")
		machine.Cut()
		<-asked
		time.Sleep(10 * time.Second)
		machine.Mend()
		if err := lock.Unlock(); !errors.Is(err, client.ErrLockLost) {
			t.Errorf("Unlock: %v", err)
		}
	})
}

func TestServerThatIsCutOffHasTimeToSave(t *testing.T) {
	for want, opts := range map[time.Duration][]client.HoldOption{
		5 * time.Second: nil, 2 * time.Second: {client.WithTTL(6 * time.Second)}, 10 * time.Second: {client.WithTTL(time.Minute)},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 3)
			machine := c.Client()
			first, asked := locked(t, tusdlock.New(machine, "upload/", opts...), "a")
			time.Sleep(77 * time.Second)
			machine.Cut()
			<-asked
			begun := time.Now()
			second, _ := locked(t, tusdlock.New(c.Client(), "upload/"), "a")
			if got := time.Since(begun); got < want || got > want+time.Second {
				t.Errorf("the first server has %v to save, want %v", got, want)
			}
			machine.Mend()
			_, _ = first.Unlock(), second.Unlock() // the first is lost
		})
	}
}

// 10 s is the TTL under a lowered DefaultTTL.
func TestShortOutageInterruptsNothing(t *testing.T) {
	for _, opts := range [][]client.HoldOption{nil, {client.WithTTL(10 * time.Second)}} {
		synctest.Test(t, func(t *testing.T) {
			machine := testcluster.New(t, 3).Client()
			lock, asked := locked(t, tusdlock.New(machine, "upload/", opts...), "a")
			for i := range 50 {
				time.Sleep(10*time.Second + time.Duration(i)*110*time.Millisecond)
				machine.Cut()
				time.Sleep(2500 * time.Millisecond)
				machine.Mend()
			}
			select {
			case <-asked:
				t.Errorf("with %d options, the request was interrupted", len(opts))
			case <-time.After(time.Minute):
			}
			if err := lock.Unlock(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestLongWaitInterruptsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locker := tusdlock.New(testcluster.New(t, 3).Client(), "upload/")
		first, _ := locked(t, locker, "a")
		time.AfterFunc(19*time.Second, func() { _ = first.Unlock() })
		second, asked := locked(t, locker, "a")
		select {
		case <-asked:
			t.Error("the request was interrupted")
		case <-time.After(time.Minute):
		}
		if err := second.Unlock(); err != nil {
			t.Error(err)
		}
	})
}
