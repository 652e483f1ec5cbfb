package integration_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// listed is the answer to a GetLocks that ran beside the test.
type listed struct {
	*client.GetLocksResult
	err  error
	took time.Duration
}

func (l listed) String() string {
	var locks []string
	for _, lock := range l.Locks {
		locks = append(locks, lock.LockID+"="+lock.OwnerID)
	}
	return strings.Join(locks, " ")
}

// askForChanges starts a GetLocks, and returns when it waits or is answered.
func askForChanges(t *testing.T, cl client.RaftLockClient, pattern string, after int64, wait time.Duration) <-chan listed {
	answer, begun := make(chan listed, 1), time.Now()
	go func() {
		res, err := cl.GetLocks(t.Context(), &client.GetLocksRequest{Filter: &client.LockFilter{LockIDPattern: pattern}, After: after, Wait: wait})
		answer <- listed{res, err, time.Since(begun)}
	}()
	time.Sleep(late)
	return answer
}

// wantList checks an answer, and returns its revision.
func wantList(t *testing.T, got listed, since int64, locks string) int64 {
	t.Helper()
	if got.err != nil {
		t.Fatal(got.err)
	}
	if got.Since != since || got.String() != locks || int(got.TotalMatching) != len(got.Locks) {
		t.Fatalf("since %d: %q of %d; want since %d: %q", got.Since, got, got.TotalMatching, since, locks)
	}
	return got.Revision
}

func revisionAt(t *testing.T, cl client.RaftLockClient) int64 {
	t.Helper()
	return wantList(t, <-askForChanges(t, cl, "nothing", 0, 0), 0, "")
}

func TestRevisionsGrow(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		var last int64
		after := func(what string, grows bool) {
			t.Helper()
			now := revisionAt(t, c.ClientOn(0))
			if now < last || now > last != grows || revisionAt(t, c.ClientOn(1)) != now || revisionAt(t, c.ClientOn(2)) != now {
				t.Errorf("after %s, the revision goes from %d to %d, or the members differ", what, last, now)
			}
			last = now
		}
		after("the start", true)
		a := hold(t, cl, "a", "one")
		after("a grant", true)
		next := waiting(t.Context(), cl, client.AcquireRequest{LockID: "a", ClientID: "two", TTL: time.Second})
		if _, err := cl.Renew(t.Context(), &client.RenewRequest{LockID: "a", ClientID: "one", Version: a.Version, NewTTL: 2 * longTTL}); err != nil {
			t.Fatal(err)
		}
		after("a waiter and a renewal", false)
		give(t, cl, a)
		granted(t, next, 0)
		after("a hand-over", true)
		time.Sleep(time.Second)
		after("an expiry", true)
	})
}

func TestLooksThatWait(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		other := c.Client()
		one := hold(t, other, "w/1", "one")
		first := wantList(t, <-askForChanges(t, cl, "w/*", 0, time.Second), 0, "w/1=one")

		quiet := askForChanges(t, cl, "w/*", first, time.Second)
		hold(t, other, "other", "one")
		got := <-quiet
		within(t, "a wait without a change", got.took, time.Second, time.Second+2*late)
		if wantList(t, got, first, "") <= first {
			t.Error("the revision has not grown")
		}

		byPattern, byName := askForChanges(t, cl, "w/*", first, time.Minute), askForChanges(t, cl, "w/1", first, time.Minute)
		hold(t, other, "w/2", "two")
		got = <-byPattern
		within(t, "a wait for a change", got.took, 0, 4*late)
		second := wantList(t, got, first, "w/2=two")
		give(t, other, one)
		wantList(t, <-byName, first, "w/1=")
		wantList(t, <-askForChanges(t, cl, "w/*", second, time.Minute), second, "w/1=")
		wantList(t, <-askForChanges(t, cl, "", first, 0), first, "other=one w/1= w/2=two")

		page, err := cl.GetLocks(t.Context(), &client.GetLocksRequest{After: first, StartAfter: "other", Limit: 1})
		if err != nil || len(page.Locks) != 1 || page.Locks[0].LockID != "w/1" || !page.HasMore || page.TotalMatching != 3 {
			t.Errorf("a page of changes is %+v, %v", page, err)
		}
		for field, req := range map[string]client.GetLocksRequest{
			"after": {After: -1}, "wait": {After: first, Wait: time.Hour + 1}, "filter": {After: first, Filter: &client.LockFilter{OnlyHeld: true}},
		} {
			_, err := cl.GetLocks(t.Context(), &req)
			wantError(t, err, client.ErrInvalidArgument, pb.ErrorCode_INVALID_ARGUMENT, "field", field)
		}
	})
}

// The wait of a look takes nothing from the grants that it shows.
func TestLookThatWaitedTellsTheEnd(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		changes := askForChanges(t, cl, "a", revisionAt(t, cl), time.Minute)
		time.Sleep(time.Second)
		granted, err := c.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "one", TTL: time.Minute})
		got := <-changes
		if err != nil || got.err != nil || len(got.Locks) != 1 {
			t.Fatalf("Acquire: %v; GetLocks: %+v, %v", err, got.GetLocksResult, got.err)
		}
		within(t, "the time from the shown end to the grant's", granted.Lock.ExpiresAt.Sub(got.Locks[0].ExpiresAt), 0, late)
	})
}

func TestLooksThatWaitIgnoreHiddenLocks(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		first := revisionAt(t, cl)
		by := backend.Caller{View: backend.View{Lock: func(id string) bool { return id != "secret" }}}
		var others sync.WaitGroup
		defer others.Wait()
		others.Go(func() {
			for _, lock := range []string{"secret", "open"} {
				time.Sleep(time.Second)
				hold(t, cl, lock, "one")
			}
		})
		res, err := nodebackend.BackendOf(c.Node(0).Client()).GetLocks(t.Context(), by, &client.GetLocksRequest{After: first, Wait: time.Minute})
		wantList(t, listed{GetLocksResult: res, err: err}, first, "open=one")
	})
}

func TestLooksThatWaitAreBounded(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		cl.SetRetryPolicy(noRetries())
		first := revisionAt(t, cl)
		var calls []<-chan listed
		for range 16 {
			calls = append(calls, askForChanges(t, cl, "a", first, time.Minute))
		}
		wantError(t, (<-askForChanges(t, cl, "a", first, time.Minute)).err, client.ErrRateLimit, pb.ErrorCode_RATE_LIMITED)
		revisionAt(t, cl) // they are in nobody's way
		hold(t, cl, "a", "one")
		for _, call := range calls {
			wantList(t, <-call, first, "a=one")
		}
		wantList(t, <-askForChanges(t, cl, "a", first, time.Minute), first, "a=one")
	}, testcluster.WithLimits(raftlock.Limits{Pending: 16}))
}

// Whenever a member does not know all changes, it lists all locks, at once.
func TestLookAfterARestore(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader, behind := c.Client(), follower(c)
		cl := c.ClientOn(behind)
		hold(t, leader, "w/1", "one")
		first := revisionAt(t, cl)
		hold(t, leader, "w/2", "two")
		revisionAt(t, cl) // now the member has applied it
		const all = "w/1=one w/2=two"
		second := wantList(t, <-askForChanges(t, cl, "w/*", first, time.Minute), 0, all) // nobody has watched
		wantList(t, <-askForChanges(t, cl, "w/*", second, 0), second, "")
		wantList(t, <-askForChanges(t, cl, "w/*", second+1000, time.Minute), 0, all) // the cluster was restored from a backup

		c.Isolate(behind)
		give(t, leader, hold(t, leader, "w/3", "three"))
		for i := range 300 { // the leader's log no longer has what the member has missed
			hold(t, leader, fmt.Sprint("filler-", i), "one")
		}
		c.Heal()
		third := wantList(t, <-askForChanges(t, cl, "w/*", second, time.Minute), 0, all+" w/3=")

		hold(t, leader, "w/3", "four")
		c.Crash(behind)
		c.Restart(behind)
		revisionAt(t, cl)
		wantList(t, <-askForChanges(t, cl, "w/*", third, time.Minute), 0, all+" w/3=four")
	}, smallSnapshots())
}

// watcher is a loop over Watch beside the test.
type watcher struct {
	t    *testing.T
	told chan string // "lock=owner", or "error"; closed when the loop has ended
	err  error       // the last one; read it when told is closed
	stop context.CancelFunc
}

func watch(t *testing.T, cl client.RaftLockClient, pattern string) *watcher {
	ctx, stop := context.WithCancel(t.Context())
	w := &watcher{t: t, told: make(chan string, 1000), stop: stop}
	go func() {
		defer close(w.told)
		for lock, err := range client.Watch(ctx, cl, pattern) {
			if w.err = err; err != nil {
				w.told <- "error"
			} else {
				w.told <- lock.LockID + "=" + lock.OwnerID
			}
		}
	}()
	return w
}

// after waits, and checks all that the loop was told meanwhile. Errors in a row count as one.
func (w *watcher) after(d time.Duration, want string) {
	w.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	var got []string
	for len(w.told) > 0 {
		if next := <-w.told; next != "error" || len(got) == 0 || got[len(got)-1] != next {
			got = append(got, next)
		}
	}
	if strings.Join(got, " ") != want {
		w.t.Fatalf("the watcher was told %q, want %q", got, want)
	}
}

func (w *watcher) ends(with error) {
	w.t.Helper()
	select {
	case told, more := <-w.told:
		if more || !errors.Is(w.err, with) {
			w.t.Errorf("the watcher was told %q and %v, want its end with %v", told, w.err, with)
		}
	case <-time.After(time.Second):
		w.t.Error("the loop has not ended")
	}
}

// soon is how long a watcher may take to hear of a change.
const soon = 100 * time.Millisecond

func TestWatch(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		other := c.Client()
		one := hold(t, other, "w/1", "one")
		hold(t, other, "other", "one")
		w := watch(t, cl, "w/*")
		w.after(soon, "w/1=one")
		hold(t, other, "w/2", "two")
		w.after(soon, "w/2=two")
		waiting(t.Context(), other, client.AcquireRequest{LockID: "w/1", ClientID: "next", TTL: time.Second})
		take(t, other, &client.AcquireRequest{LockID: "w/2", ClientID: "two", TTL: 2 * longTTL}) // renews it
		hold(t, other, "another", "one")
		w.after(soon, "")
		give(t, other, one)
		w.after(soon, "w/1=next")
		w.after(time.Second, "w/1=")
		w.stop()
		w.ends(nil)
	})
}

func TestWatchOfAFreeLock(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		w := watch(t, cl, "leader")
		w.after(0, "leader=")
		w.after(25*time.Second, "") // longer than one call waits
		hold(t, cl, "leader", "one")
		w.after(soon, "leader=one")
	})
}

// The loop is so slow that the cluster forgets a lock that it has not reported as free yet.
func TestWatchOfALockThatIsForgotten(t *testing.T) {
	for _, pattern := range []string{"a", "a*"} {
		bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
			cl := c.Client()
			held := hold(t, cl, "a", "one")
			ctx, stop := context.WithTimeout(t.Context(), 70*time.Second)
			defer stop()
			next, end := iter.Pull2(client.Watch(ctx, cl, pattern))
			defer end()
			next()
			<-askForChanges(t, cl, "", revisionAt(t, cl), 0) // from now on the member remembers changes
			give(t, cl, held)
			time.Sleep(61 * time.Second)
			hold(t, cl, "other", "one")
			wantList(t, <-askForChanges(t, cl, "a", 0, 0), 0, "")
			if lock, err, _ := next(); lock == nil || lock.LockID != "a" || lock.OwnerID != "" || lock.Version != held.Version {
				t.Errorf("the watcher of %q is told %+v, %v; want a free lock with token %d", pattern, lock, err, held.Version)
			}
		})
	}
}

func TestWatchNeverGoesBack(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader, slow := c.Leader(), follower(c)
		cl, fast := c.ClientOn(leader), 3-leader-slow
		c.Delay(leader, slow, 30*time.Millisecond, 0)
		ctx, stop := context.WithCancel(t.Context())
		var work sync.WaitGroup
		defer work.Wait()
		defer stop()
		work.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				if i == 40 {
					c.Crash(fast) // the watcher goes on at another member
				}
				_ = client.Do(ctx, cl, "a", func(context.Context, int64) error { time.Sleep(3 * time.Millisecond); return nil })
				time.Sleep(4 * time.Millisecond)
			}
		})
		last, states := &client.LockInfo{}, 0
		for lock, err := range client.Watch(ctx, c.ClientOn(fast), "a") {
			if err != nil {
				continue
			}
			if lock.Version < last.Version || lock.Version == last.Version && last.OwnerID == "" && lock.OwnerID != "" {
				t.Fatalf("%+v comes after %+v", lock, last)
			}
			if last, states = lock, states+1; states == 40 {
				break
			}
		}
	})
}

func TestWatchAcrossRestarts(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		local, remote := c.Client(), c.Dial(c.ClientConfig())
		hold(t, local, "w/1", "one")
		watchers := []*watcher{watch(t, local, "w/*"), watch(t, remote, "w/*")}
		all := func(d time.Duration, want string) {
			t.Helper()
			time.Sleep(d)
			for _, w := range watchers {
				w.after(0, want)
			}
		}
		all(soon, "w/1=one")
		c.Crash(0)
		all(20*time.Second, "error")
		c.Restart(0)
		hold(t, local, "w/2", "two")
		for _, w := range watchers {
			for told := ""; told != "w/1=one"; told = <-w.told { // there may be one more error
			}
		}
		all(soon, "w/2=two")
		_, _ = local.Close(), remote.Close()
		all(11*time.Second, "error")
		for _, w := range watchers {
			w.ends(client.ErrClientClosed)
		}
	}, testcluster.WithGRPC())
}

func TestWatcherOfACutOffMember(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		for i, member := range []func() int{func() int { return follower(c) }, c.Leader} {
			cut, lock := member(), fmt.Sprint("lock-", i)
			w := watch(t, c.ClientOn(cut), lock)
			w.after(soon, lock+"=")
			c.Isolate(cut)
			w.after(time.Second, "error")
			hold(t, c.ClientOn((cut+1)%3), lock, "one")
			c.Heal()
			w.after(2*time.Second, lock+"=one")
			w.stop()
		}
	})
}

func TestWatcherThatIsCutOff(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		for _, cl := range []*testcluster.Client{c.Client(), c.Dial(c.ClientConfig())} {
			w := watch(t, cl, "a")
			w.after(soon, "a=")
			cl.Cut()
			w.after(15*time.Second, "error")
			w.stop()
			cl.Mend()
		}
	}, testcluster.WithGRPC())
}

// A member's own client cannot go to another member. So Lead and Watch must not try for ever.
func TestClientOfAClosedMember(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Node(0).Client()
		w := watch(t, cl, "other")
		ended := make(chan error, 2)
		for range 2 { // one leads, one waits
			go func() {
				ended <- client.Lead(t.Context(), cl, "a", func(ctx context.Context, _ int64) error { <-ctx.Done(); return nil }, client.WithTTL(3*time.Second))
			}()
		}
		w.after(soon, "other=")
		c.Crash(0)
		w.after(time.Second, "error")
		w.ends(client.ErrClientClosed)
		if len(ended) != 2 {
			t.Fatalf("%d of 2 calls of Lead have returned", len(ended))
		}
		for range 2 {
			if err := <-ended; !errors.Is(err, client.ErrClientClosed) || !errors.Is(err, raftlock.ErrClosed) {
				t.Errorf("Lead returns %v", err)
			}
		}
		c.Restart(0)
	})
}

// Between two leaders, a member knows of none.
func TestLookThatWaitsOutlivesItsLeader(t *testing.T) {
	for name, change := range map[string]func(c *testcluster.Cluster){
		"hand-over": func(c *testcluster.Cluster) { c.TransferLeadership((c.Leader() + 2) % 3) },
		"crash":     func(c *testcluster.Cluster) { c.CrashLeader() },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				cl := c.ClientOn(follower(c))
				hold(t, cl, "other", "one")
				before := revisionAt(t, cl)
				answer := askForChanges(t, cl, "a", before, time.Minute)
				time.Sleep(6 * time.Second) // this time is not without a leader
				c.Delay(testcluster.Everyone, testcluster.Everyone, time.Millisecond, 0)
				change(c)
				hold(t, cl, "a", "one")
				wantList(t, <-answer, before, "a=one")
			})
		})
	}
}

// A follower notices a crash at once, but no election begins before an election timeout has passed.
// That time must not be taken from the five timeouts that slow elections need.
func TestLookThatWaitsGivesAnElectionTimeAfterACrash(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader := c.Leader()
		cl := c.ClientOn((leader + 1) % 3)
		hold(t, cl, "other", "one")
		answer := askForChanges(t, cl, "a", revisionAt(t, cl), time.Minute)
		c.Crash((leader + 2) % 3)
		c.Crash(leader)
		got := <-answer
		wantError(t, got.err, client.ErrLeaderUnavailable, pb.ErrorCode_NO_LEADER)
		within(t, "the failure", got.took-late, 590*time.Millisecond, time.Second)
	})
}

// A follower whose disk hangs still knows its leader, but applies no change.
func TestLookThatWaitsAtAHungDiskFails(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		hung := follower(c)
		cl := c.ClientOn(hung)
		hold(t, cl, "other", "one")
		answer := askForChanges(t, cl, "a", revisionAt(t, cl), time.Minute)
		c.HangDisk(hung)
		hold(t, c.Client(), "a", "one")
		got := <-answer
		wantError(t, got.err, client.ErrUnavailable, pb.ErrorCode_UNAVAILABLE)
		within(t, "the failure", got.took, 0, 2*time.Second)
		if _, err := cl.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"}); !strings.Contains(fmt.Sprint(err), "disk") {
			t.Errorf("another read does not say why it fails: %v", err)
		}
	})
}
