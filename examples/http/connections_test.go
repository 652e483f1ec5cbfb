package http_test

import (
	"bytes"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// oneByOne takes a lock for each line of its input. After "fork", a child takes it, and after "thread", a thread.
const oneByOne = `
import os, sys, threading
from raftlock import Client
locks = Client(sys.argv[1:])

def take():
    with locks.lock("a", ttl=3600):
        pass

for line in sys.stdin:
    if line == "thread\n":
        thread = threading.Thread(target=take)
        thread.start()
        thread.join()
    elif line != "fork\n":
        take()
    elif os.fork() == 0:
        take()
        os._exit(0)
    else:
        os.wait()
    print("done")`

func TestPythonKeepsItsConnections(t *testing.T) {
	t.Parallel()
	s := newStage(t, drivers["python"], raftlock.Limits{})
	var mu sync.Mutex
	var last, refused string
	s.intercept.Store(new(func(w http.ResponseWriter, r *http.Request, api http.Handler) {
		mu.Lock()
		defer mu.Unlock()
		if last = r.RemoteAddr; last == refused {
			http.Error(w, `{"detail": "the CA is retired"}`, http.StatusForbidden)
			return
		}
		api.ServeHTTP(w, r)
	}))
	c := s.run([]string{"python3", "-W", "error::ResourceWarning", "-uBc", oneByOne})
	connection := func(order string) string {
		c.tell(order).says("done")
		s.wantFree()
		mu.Lock()
		defer mu.Unlock()
		return last
	}
	until(t, "one connection for the parent and its thread; an overloaded machine may cause a retry", func() bool {
		first := connection("")
		if connection("fork") == first {
			t.Fatal("a child has used the connection of its parent")
		}
		return connection("thread") == first && connection("") == first
	})
	s.server.CloseClientConnections()
	kept := connection("")
	mu.Lock()
	refused = kept
	mu.Unlock()
	if connection("") == kept {
		t.Error("a connection that the member refuses is still in use")
	}
}

// refusedWhileBusy takes a free lock in each pause of a refused one, as the other threads of a process would.
const refusedWhileBusy = `
import sys, raftlock
locks = raftlock.Client(sys.argv[1:])

def take(_=0):
    raftlock._pause = lambda _: None
    with locks.lock("a"):
        raftlock._pause = take

take()
try:
    with locks.lock("forbidden", wait=0):
        pass
except raftlock.LockError as error:
    print(error.status, error)`

func TestBusyPythonReportsARefusal(t *testing.T) {
	t.Parallel()
	s := newStage(t, drivers["python"], raftlock.Limits{})
	s.intercept.Store(new(func(w http.ResponseWriter, r *http.Request, api http.Handler) {
		body, _ := io.ReadAll(r.Body) // the API refuses a part of it
		if r.Body = io.NopCloser(bytes.NewReader(body)); bytes.Contains(body, []byte("forbidden")) {
			http.Error(w, `{"detail": "not for you"}`, http.StatusForbidden)
			return
		}
		api.ServeHTTP(w, r)
	}))
	s.run([]string{"python3", "-uBc", refusedWhileBusy}).says("403 not for you")
}

// afterADrop fills the pool with four connections, and then holds a lock until a renewal has succeeded.
const afterADrop = `
import sys, time
from concurrent.futures import ThreadPoolExecutor
from raftlock import Client
locks = Client(sys.argv[1:])

def take(name):
    with locks.lock(name):
        pass

with ThreadPoolExecutor(4) as pool:
    list(pool.map(take, "bcde"))
with locks.lock("a", ttl=10) as held:
    first = held.deadline
    while held.deadline == first:
        held.check()
        time.sleep(0.02)
print("renewed")`

func TestDroppedConnectionsCostPythonNoLock(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	s := newStage(t, drivers["python"], raftlock.Limits{})
	var known sync.Map
	full := make(chan struct{})
	fill := sync.OnceFunc(func() { close(full) })
	s.intercept.Store(new(func(w http.ResponseWriter, r *http.Request, api http.Handler) {
		if known.Store(r.RemoteAddr, true); s.acquires.Load() >= 4 {
			fill()
		}
		<-full
		api.ServeHTTP(w, r)
	}))
	s.drops.Store(new(func(r *http.Request) bool {
		_, isOld := known.Load(r.RemoteAddr)
		return isOld && r.URL.Path == "/v1/renew"
	}))
	s.run([]string{"python3", "-uBc", afterADrop}).says("renewed")
}

// underGevent forks while one greenlet holds a lock and another waits for it. The child counts its own requests.
const underGevent = `
from gevent import monkey; monkey.patch_all()
import gevent, http.client, os, sys
from raftlock import Client, LockError
locks, requests, send = Client(sys.argv[1:]), [], http.client.HTTPConnection.request
http.client.HTTPConnection.request = lambda *args: (requests.append(args[1:3]), send(*args))

def wait():
    try:
        with locks.lock("a"):
            return "granted"
    except LockError as error:
        return error

with locks.lock("a", ttl=9) as held:
    waiter, first = gevent.spawn(wait), held.deadline
    gevent.sleep(0.1)
    if os.fork() == 0:
        requests.clear()
        while held.deadline == first:
            held.check()
            gevent.sleep(0.02)
        gevent.sleep(0.2)
        print("child:", [path for method, path in requests if method == "POST"], waiter.value)
        os._exit(0)
    os.waitpid(-1, 0)
print("parent:", waiter.get())`

// whileConnecting forks between a greenlet's connection and its request.
const whileConnecting = `
from gevent import monkey; monkey.patch_all()
import gevent, gevent.event, os, sys
from http.client import HTTPConnection
from raftlock import Client, LockError
connected, forked, requests = gevent.event.Event(), gevent.event.Event(), []
connect, send = HTTPConnection.connect, HTTPConnection.request
HTTPConnection.connect = lambda conn: (connect(conn), connected.set(), forked.wait())
HTTPConnection.request = lambda *args: (requests.append(args[1:3]), send(*args))

def take():
    try:
        with Client(sys.argv[1:]).lock("b"):
            return "granted"
    except LockError as error:
        return error

taker = gevent.spawn(take)
connected.wait()
if os.fork() == 0:
    forked.set()
    taker.join()
    print("child:", requests)
    os._exit(0)
os.waitpid(-1, 0)
forked.set()
print("parent:", taker.get())`

func TestForkedChildUnderGeventMakesNoRequestOfItsParent(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	for _, python := range []string{"python3", "/usr/bin/python3"} {
		if exec.Command(python, "-c", "import gevent").Run() != nil {
			continue
		}
		s := newStage(t, []string{python}, raftlock.Limits{})
		c := s.run([]string{python, "-uBc", underGevent})
		c.says("child: [] the request belongs to the parent process")
		c.says("parent: granted")

		c = s.run([]string{python, "-uBc", whileConnecting})
		c.says("child: []")
		c.says("parent: granted")

		c = s.run([]string{python, "-uBc", "from gevent import monkey; monkey.patch_all(thread=False)" + oneByOne})
		c.tell("").says("done")
		c.tell("thread").says("done")
		return
	}
	t.Skip("no Python has gevent")
}

// listTakers take a lock through each list of URLs, whose items are separated by "|".
var listTakers = map[string][]string{
	"python": {"python3", "-uBc", `
import sys
from raftlock import Client
for urls in sys.argv[2:]:
    try:
        with Client(urls.split("|")).lock("a"):
            print("granted")
    except ValueError as error:
        print("refused:", error)`},
	"node": {"node", "--input-type=module", "-e", `
import { Client } from "./raftlock.mjs";
for (const urls of process.argv.slice(2)) {
  try {
    await new Client(urls.split("|")).withLock("a", {}, async () => {});
    console.log("granted");
  } catch (error) {
    console.log(error instanceof TypeError ? "refused:" : "failed:", error.message);
  }
}`, "--"},
}

func TestURLsAreCheckedAtOnce(t *testing.T) {
	for language, taker := range listTakers {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			s := newStage(t, taker, raftlock.Limits{})
			lists := []string{" " + s.url + "\n", "|" + s.url + "//| ", strings.ToUpper(s.url), s.url + "|https://[::1]:1/a/b|http://my_host"}
			good, causes := len(lists), []string(nil)
			for cause, urls := range map[string][]string{
				"must begin with http://": {"127.0.0.1:1", "localhost:1", "ftp://127.0.0.1:1", "me:hidden@localhost"},
				"one URL":                 {"http://a,http://b", "http://a/,http://b", "http://a b"},
				"no query or fragment":    {"http://a?b", "http://a/#"},
				"port":                    {"http://", "http://:1", "http://a:0", "http://a,b", "http://a:70000", "http://a:b"},
			} {
				for _, url := range urls {
					lists, causes = append(lists, s.url+"|"+url), append(causes, cause)
				}
			}
			c := s.run(taker, lists...)
			for range good {
				c.says("granted")
			}
			for i, cause := range causes {
				if why := c.says("refused: urls[1] is "); !strings.Contains(strings.ToLower(why), strings.ToLower(cause)) || strings.Contains(why, "hidden") {
					t.Errorf("%s: %s", lists[good+i], why)
				}
			}
		})
	}
}
