package http_test

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// drivers have the arguments URL, a number of callers, and options in JSON. Each caller takes the lock "a",
// and prints what becomes of it. The input line "cancel" cancels the waits, and "release" ends the work.
// A wait of null has no limit.
var drivers = map[string][]string{
	"python": {"python3", "-uBc", `
import json, os, sys, threading
from raftlock import Cancelled, Client, LockError, LockLost
locks, options = Client(sys.argv[1:2]), json.loads(sys.argv[3])
events = {"cancel\n": threading.Event(), "release\n": threading.Event()}
say = lambda text: os.write(1, f"{text}\n".encode())

def call():
    try:
        with locks.lock("a", cancel=events["cancel\n"], **options) as held:
            say(f"held {held.token} {held.floor}")
            while not events["release\n"].wait(0.02) and not held.lost.is_set():
                pass
        try:
            held.check()
        except LockError as error:
            say(f"{error}; lost={held.lost.wait(0.05)} ended={held.ended.is_set()}".lower())
    except Cancelled:
        say("cancelled")
    except LockLost as error:
        say(f"{error}; lost={held.lost.is_set()} ended={held.ended.is_set()}".lower())
    except LockError as error:
        say(f"status {error.status}: {error}")
    except (TypeError, ValueError) as error:
        say(f"refused: {error}")

for _ in range(int(sys.argv[2])):
    threading.Thread(target=call).start()
for line in sys.stdin:
    events[line].set()`},
	"node": {"node", "--input-type=module", "-e", `
import { createInterface } from "node:readline";
import { Client, LockError } from "./raftlock.mjs";
const [url, callers, json] = process.argv.slice(1);
const locks = new Client([url]), { wait, ttl, ...options } = JSON.parse(json);
if (wait !== undefined) options.waitMs = (wait ?? Infinity) * 1000;
if (ttl) options.ttlMs = ttl * 1000;
const cancel = new AbortController(), release = Promise.withResolvers();

async function call() {
  let held;
  try {
    await locks.withLock("a", { ...options, signal: cancel.signal }, (grant) => {
      held = grant;
      console.log("held " + held.token + " " + held.floor);
      return Promise.race([release.promise, new Promise((end) => held.lost.addEventListener("abort", end))]);
    });
    held.check();
  } catch (error) {
    if (held) console.log(error.message + "; lost=" + held.lost.aborted + " ended=" + held.signal.aborted);
    else if (error === cancel.signal.reason) console.log("cancelled");
    else console.log((error instanceof LockError ? "status " + error.status : "refused") + ": " + error.message);
  }
}

for (let i = 0; i < callers; i++) call();
for await (const line of createInterface(process.stdin)) line === "cancel" ? cancel.abort() : release.resolve();`, "--"},
}

const released = "the lock was released; lost=false ended=true"

// stage is a member with the API, and a language to call it in.
type stage struct {
	*testing.T
	driver   []string
	url      string
	server   *httptest.Server
	locks    client.Client
	acquires atomic.Int64
	// intercept, if it is set, gets each acquire, and the handler that would serve it.
	intercept atomic.Pointer[func(http.ResponseWriter, *http.Request, http.Handler)]
	// drops, if it is set, chooses requests that get no answer.
	drops atomic.Pointer[func(*http.Request) bool]
}

func newStage(t *testing.T, driver []string, limits raftlock.Limits) *stage {
	if _, err := exec.LookPath(driver[0]); err != nil {
		t.Skip(err)
	}
	cfg := embed.Config{Name: "n1", Standalone: true, Logger: slog.New(slog.DiscardHandler)}
	cfg.DataDir, cfg.Limits = t.TempDir(), limits
	member, err := embed.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = member.Close() })
	<-member.Ready()
	s := &stage{T: t, driver: driver, locks: member.Client()}
	api := embed.BehindLogin(member.APIHandler(), func(*http.Request) string { return "tester" })
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if drops := s.drops.Load(); drops != nil && (*drops)(r) {
			_, _ = io.Copy(io.Discard, r.Body) // or the server would not notice the disconnect
			<-r.Context().Done()
			return
		}
		if r.URL.Path == "/v1/acquire" {
			s.acquires.Add(1)
			if intercept := s.intercept.Load(); intercept != nil {
				(*intercept)(w, r, api)
				return
			}
		}
		api.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	s.url, s.server = server.URL, server
	return s
}

// caller is a process that takes orders.
type caller struct {
	t     *testing.T
	input io.Writer
	lines chan string
}

func (s *stage) call(options string) caller { return s.callMany(1, options) }

func (s *stage) callMany(n int, options string) caller {
	return s.run(s.driver, fmt.Sprint(n), options)
}

func (s *stage) run(command []string, args ...string) caller {
	cmd := exec.CommandContext(s.Context(), command[0], append(append(command[1:len(command):len(command)], s.url), args...)...)
	input, _ := cmd.StdinPipe() // Start would fail, too
	output, _ := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		s.Fatal(err)
	}
	c := caller{s.T, input, make(chan string, 10_000)}
	go func() {
		defer close(c.lines)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			c.lines <- lines.Text()
		}
	}()
	s.Cleanup(func() { _ = cmd.Wait() }) // the end of the context has killed it
	return c
}

func (c caller) tell(order string) caller { fmt.Fprintln(c.input, order); return c }

// says returns the rest of the next line.
func (c caller) says(prefix string) string {
	c.t.Helper()
	select {
	case line := <-c.lines:
		rest, ok := strings.CutPrefix(line, prefix)
		if !ok {
			time.Sleep(100 * time.Millisecond) // for the rest of a traceback
			for range len(c.lines) {
				line += "\n" + <-c.lines
			}
			c.t.Fatalf("want %q, got:\n%s", prefix, line)
		}
		return rest
	case <-time.After(time.Minute):
		c.t.Fatalf("no %q", prefix)
		return ""
	}
}

func (s *stage) info() *client.LockInfo {
	info, err := s.locks.GetLockInfo(s.Context(), &client.GetLockInfoRequest{LockID: "a"})
	if err != nil {
		return &client.LockInfo{}
	}
	return info
}

func (s *stage) awaitWaiters(n int) {
	s.Helper()
	until(s.T, fmt.Sprint(n, " waiters"), func() bool { return int(s.info().WaiterCount) == n })
}

func (s *stage) wantFree() {
	s.Helper()
	if owner := s.info().OwnerID; owner != "" {
		s.Errorf("%s holds the lock", owner)
	}
}

func (s *stage) occupy() (release func()) {
	held, err := client.Hold(s.Context(), s.locks, "a", client.WithTTL(time.Hour))
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = held.Release(s.Context()) })
	return func() { _ = held.Release(s.Context()) }
}

var scenarios = map[string]func(*stage){
	"a release is no loss": func(s *stage) {
		c := s.call(`{}`)
		if token, floor, _ := strings.Cut(c.says("held "), " "); token != floor || token != fmt.Sprint(s.info().Version) {
			s.Errorf("token %s, floor %s", token, floor)
		}
		c.tell("release").says(released)
		s.wantFree()
	},
	"a loss is one": func(s *stage) {
		c := s.call(`{"ttl": 3}`)
		c.says("held")
		info := s.info()
		_, _ = s.locks.Release(s.Context(), &client.ReleaseRequest{LockID: "a", ClientID: info.OwnerID, Version: info.Version}) // or it has expired
		c.says("the lock is lost; lost=true ended=true")
	},
	"readers share": func(s *stage) {
		first := s.call(`{"shared": true}`)
		oldest, _, _ := strings.Cut(first.says("held "), " ")
		if token, floor, _ := strings.Cut(s.call(`{"shared": true}`).says("held "), " "); floor != oldest || token == oldest {
			s.Errorf("after the token %s: token %s, floor %s", oldest, token, floor)
		}
		s.call(`{"wait": 0}`).says("status 409")
	},
	"permits are counted": func(s *stage) {
		s.call(`{"permits": 2, "limit": 3}`).says("held")
		s.call(`{"permits": 2, "limit": 3, "wait": 0}`).says("status 409")
		s.call(`{"limit": 3, "wait": 0}`).says("held")
	},
	"bad options are refused": func(s *stage) {
		if why := s.call(`{"sharde": true}`).says("refused"); !strings.Contains(why, "sharde") {
			s.Error(why)
		}
		s.call(`{"wait": -1}`).says("refused")
		s.call(`{"wait": null, "permits": 2}`).says("status 400")
	},
	"a wait ends": func(s *stage) {
		s.occupy()
		s.call(`{"wait": 0.3}`).says("status 409")
	},
	"a standby takes over": func(s *stage) {
		release := s.occupy()
		c := s.call(`{"wait": null}`)
		s.awaitWaiters(1)
		release()
		c.says("held")
	},
	"a standby queues again": func(s *stage) {
		refusals := []int{409, 410, 429, 503}
		s.intercept.Store(new(func(w http.ResponseWriter, r *http.Request, api http.Handler) {
			if n := int(s.acquires.Load()); n <= len(refusals) {
				http.Error(w, `{"detail": "not now"}`, refusals[n-1])
				return
			}
			api.ServeHTTP(w, r)
		}))
		s.call(`{"wait": null}`).says("held")
	},
	"a standby is cancelled": func(s *stage) {
		release := s.occupy()
		c := s.call(`{"wait": null}`)
		s.awaitWaiters(1)
		c.tell("cancel").says("cancelled")
		s.awaitWaiters(0)
		release()
		s.wantFree()
	},
	"a grant that crosses the cancellation is released": func(s *stage) {
		s.intercept.Store(new(func(w http.ResponseWriter, r *http.Request, api http.Handler) {
			answer := httptest.NewRecorder()
			api.ServeHTTP(answer, r)
			<-r.Context().Done()
			_, _ = w.Write(answer.Body.Bytes())
		}))
		until(s.T, "a release; an overloaded machine may answer too late for it", func() bool {
			c := s.call(`{"wait": null, "ttl": 10}`)
			until(s.T, "the grant", func() bool { return s.info().OwnerID != "" })
			c.tell("cancel").says("cancelled")
			return s.info().OwnerID == ""
		})
	},
}

func TestScenariosOnBothClients(t *testing.T) {
	for language, driver := range drivers {
		for name, scenario := range scenarios {
			t.Run(language+"/"+name, func(t *testing.T) {
				t.Parallel()
				scenario(newStage(t, driver, raftlock.Limits{}))
			})
		}
		t.Run(language+"/a standby outlasts the cluster's longest wait", func(t *testing.T) {
			t.Parallel()
			s := newStage(t, driver, raftlock.Limits{DefaultWait: time.Second, MaxWait: time.Second})
			release, c := s.occupy(), s.call(`{"wait": null}`)
			s.awaitWaiters(1)
			before := s.acquires.Load()
			until(t, "the next round", func() bool { return s.acquires.Load() > before })
			release()
			c.says("held")
		})
	}
}

// The holder stays for two rounds in which each waiter could send its request again.
func TestLongThousandWaitersAreServed(t *testing.T) {
	testsize.LongOnly(t)
	const waiters = 1000
	for language, driver := range drivers {
		t.Run(language, func(t *testing.T) {
			s := newStage(t, driver, raftlock.Limits{})
			release, c := s.occupy(), s.callMany(waiters, `{"wait": 600}`).tell("release")
			s.awaitWaiters(waiters)
			before := s.acquires.Load()
			time.Sleep(12 * time.Second)
			resent, begun := s.acquires.Load()-before, time.Now()
			release()
			served := 0
			for range 2 * waiters {
				if c.says("") == released {
					served++
				}
			}
			t.Logf("%d served in %v; %d requests were sent again in 12 s", served, time.Since(begun), resent)
			if served != waiters || resent > waiters/4 {
				t.Fail()
			}
		})
	}
}

// forks has one child that exits at once, and one that outlives the first deadline and the release.
const forks = `
import os, sys
from raftlock import Client, LockLost
with Client(sys.argv[1:]).lock("a", ttl=9) as held:
    if os.fork() == 0:
        sys.exit(0)
    os.wait()
    first = held.deadline
    if os.fork() == 0:
        while held.deadline == first and not held.lost.wait(0.02):
            pass
        held.check()
        print("the child has seen a renewal")
        held.lost.wait()
        try:
            held.check()
        except LockLost:
            print("the child has seen the end")
        os._exit(0)
    input()
os.wait()`

func TestForkedChildFollowsItsParentsLock(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	s := newStage(t, drivers["python"], raftlock.Limits{})
	c := s.run([]string{"python3", "-uBc", forks})
	c.says("the child has seen a renewal")
	if s.info().OwnerID == "" {
		t.Error("a child has released the lock")
	}
	c.tell("").says("the child has seen the end")
	until(t, "the release", func() bool { return s.info().OwnerID == "" })
}
