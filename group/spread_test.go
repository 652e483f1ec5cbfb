package group

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/wrappers"
	"github.com/raftlock/raftlock/testcluster"
)

var sixty = numbered("p", 60)

func TestItemsFollowTheInstances(t *testing.T) {
	inCluster(t, func(f *fixture) {
		dying := f.Client()
		f.spread(f.Client(), "a", sixty, WithMetadata(map[string]string{"address": "a:80"}))
		f.balanced(time.Second, sixty, "a")
		stop := f.spread(f.Client(), "b", sixty)
		f.spread(dying, "c", sixty)
		f.balanced(time.Second, sixty, "a", "b", "c")
		stop()
		f.balanced(time.Second/2, sixty, "a", "c")
		dying.Cut()
		f.balanced(defaultTTL+time.Second, sixty, "a")
		if owner, err := Owner(f.Context(), f.Client(), "g", sixty[7]); err != nil || owner.ID != "a" || owner.Metadata["address"] != "a:80" || owner.Token == 0 {
			f.Errorf("the owner is %+v, %v", owner, err)
		}
		if _, err := Owner(f.Context(), f.Client(), "g", "unknown"); !errors.Is(err, ErrVacant) {
			f.Errorf("the owner of an unknown item: %v", err)
		}
		dying.Mend()
		f.balanced(30*time.Second, sixty, "a", "c")
	})
}

// late is a client whose calls for items take a while.
type late struct{ client.RaftLockClient }

func (c late) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	if strings.Contains(req.LockID, ":item:") {
		time.Sleep(2 * time.Second)
	}
	return c.RaftLockClient.Acquire(ctx, req)
}

func TestOwnerGoesOnUntilTheSuccessorWaits(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.spread(f.Client(), "a", sixty)
		f.balanced(time.Second, sixty, "a")
		f.spread(late{f.Client()}, "b", sixty)
		time.Sleep(1900 * time.Millisecond)
		f.balanced(0, sixty, "a")
		f.balanced(time.Second, sixty, "a", "b")
	})
}

func TestOwnerKeepsItsItemFromAnotherWaiter(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.spread(f.Client(), "a", sixty)
		f.balanced(time.Second, sixty, "a")
		if _, err := client.Hold(f.Context(), f.Client(), grouprecord.ItemLock("g", sixty[0]), client.WithWait(5*time.Second)); !errors.Is(err, client.ErrLockHeld) {
			f.Errorf("got %v", err)
		}
	})
}

func TestItemThatHangsStaysAndHoldsUpNoOther(t *testing.T) {
	inCluster(t, func(f *fixture) {
		want, hangs := Balance(sixty, instances("a", "b")), make(chan struct{})
		stuck := sixty[slices.IndexFunc(sixty, func(item string) bool { return want[item] == "b" })]
		f.spreadWork(f.Client(), "a", sixty, func(ctx context.Context, item string) error {
			if <-ctx.Done(); item == stuck {
				<-hangs
			}
			return nil
		})
		f.balanced(time.Second, sixty, "a")
		f.spread(f.Client(), "b", sixty)
		time.Sleep(time.Minute)
		want[stuck] = "a"
		if owners, _ := f.state(); !maps.Equal(owners, want) {
			f.Errorf("the owners are %v", owners)
		}
		close(hangs)
		f.balanced(time.Second, sixty, "a", "b")
	})
}

func TestWorkThatEndsStartsAgainAfterAGrowingPause(t *testing.T) {
	for report, end := range map[string]func() error{
		"no disk":      func() error { return errors.New("no disk") },
		"ended early":  func() error { return nil },
		"panicked: oh": func() error { panic("oh") },
		"work ended":   func() error { runtime.Goexit(); return nil },
	} {
		inCluster(t, func(f *fixture) {
			var times []time.Time
			stop := f.spreadWork(f.Client(), "a", []string{"x"}, func(context.Context, string) error { return end() }, OnError(func(item string, err error) {
				if times = append(times, time.Now()); item != "x" || !strings.Contains(err.Error(), report) {
					f.Errorf("reported %q: %v", item, err)
				}
			}))
			time.Sleep(3 * time.Minute)
			stop()
			if n := len(times); n != 14 || times[1].Sub(times[0]) > time.Second/5 || times[n-1].Sub(times[n-2]).Round(time.Second) != longestPause {
				f.Errorf("%s: failures at %v", report, times)
			}
		})
	}
}

func TestOutageMovesNothing(t *testing.T) {
	for _, outage := range []time.Duration{2 * time.Second, 12 * time.Second, time.Minute} {
		inCluster(t, func(f *fixture) {
			ids := []string{"a", "b", "c"}
			for _, id := range ids {
				f.spread(f.Client(), id, sixty)
			}
			time.Sleep(5 * time.Second)
			f.balanced(0, sixty, ids...)
			want, before := f.state()
			f.outage(outage)
			for range 300 {
				time.Sleep(100 * time.Millisecond)
				if owners, _ := f.state(); moved(owners, want) != 0 {
					f.Fatalf("after an outage of %v, the owners are %v", outage, owners)
				}
			}
			f.balanced(0, sixty, ids...)
			if _, starts := f.state(); outage < defaultTTL/4 && starts != before {
				f.Errorf("a short outage has restarted %d items", starts-before)
			}
		})
	}
}

func TestEachItemRunsOnOneThatListsIt(t *testing.T) {
	inCluster(t, func(f *fixture) {
		lists := map[string][]string{"a": sixty[:40], "b": sixty[:40], "c": sixty[20:], "d": nil}
		for id, items := range lists {
			f.spread(f.Client(), id, items)
		}
		time.Sleep(5 * time.Second)
		owners, before := f.state()
		for _, item := range sixty {
			if !slices.Contains(lists[owners[item]], item) {
				f.Errorf("%s is at %q", item, owners[item])
			}
		}
		time.Sleep(time.Minute)
		if _, starts := f.state(); starts != before {
			f.Errorf("items have started %d more times", starts-before)
		}
	})
}

// slowAnswers is a client that hears of its grants later than of changes.
type slowAnswers struct{ client.RaftLockClient }

func (c slowAnswers) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	defer time.Sleep(50 * time.Millisecond)
	return c.RaftLockClient.Acquire(ctx, req)
}

func TestStandInDoesNotGiveUpForItsOwnGrant(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.spread(f.Client(), "b", nil)
		time.Sleep(time.Second)
		f.spread(slowAnswers{f.Client()}, "a", sixty)
		f.balanced(time.Second, sixty, "a")
	})
}

func TestAnnounceBesideSpreadHidesNoItems(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.spread(f.Client(), "a", sixty)
		time.Sleep(time.Second)
		f.announce(f.Client(), "a")
		f.spread(f.Client(), "b", sixty)
		f.announce(f.Client(), "b")
		time.Sleep(time.Second)
		f.balanced(0, sixty, "a", "b")
		if groups, err := grouprecord.List(f.Context(), f.Client(), "*"); err != nil || len(groups) != 1 || groups[0].Items != len(sixty) {
			f.Errorf("got %v, %v", groups, err)
		}
	})
}

func TestListCanChange(t *testing.T) {
	inCluster(t, func(f *fixture) {
		toA, toB, errs := make(chan []string), make(chan []string), make(chan error, 1)
		f.spread(f.Client(), "a", sixty[:30], WithItems(toA), OnError(func(_ string, err error) { errs <- err }))
		f.spread(f.Client(), "b", sixty[:30], WithItems(toB))
		time.Sleep(time.Second)
		_, before := f.state()
		toA <- sixty[1:32]
		time.Sleep(time.Second)
		if owners, starts := f.state(); len(owners) != 32 || owners[sixty[0]] != "b" || owners[sixty[31]] != "a" || starts-before > 8 {
			f.Errorf("after %d more starts, the owners are %v", starts-before, owners)
		}
		toB <- sixty[1:32]
		close(toB)
		f.balanced(time.Second, sixty[1:32], "a", "b")
		toA <- []string{"x", ""}
		if err := <-errs; !errors.Is(err, client.ErrInvalidArgument) {
			f.Errorf("reported %v", err)
		}
		time.Sleep(time.Second)
		f.balanced(0, sixty[1:32], "a", "b")
	})
}

func TestOwnPlacement(t *testing.T) {
	inCluster(t, func(f *fixture) {
		inZone := WithPlacement(func(_ []string, instances []Instance) map[string]string {
			placed := map[string]string{}
			for _, instance := range instances {
				placed[instance.Metadata["zone"]] = instance.ID
			}
			return placed
		})
		for id, zone := range map[string]string{"a": "west", "b": "east"} {
			f.spread(f.Client(), id, []string{"east", "west", "nowhere"}, inZone, WithMetadata(map[string]string{"zone": zone}))
		}
		time.Sleep(time.Second)
		if owners, _ := f.state(); owners["west"] != "a" || owners["east"] != "b" || owners["nowhere"] == "" {
			f.Errorf("the owners are %v", owners)
		}
	})
}

func TestBadArgumentsAreRefused(t *testing.T) {
	inCluster(t, func(f *fixture) {
		tooMuch := map[string]string{}
		for _, key := range numbered("k", 25) {
			tooMuch[key] = ""
		}
		for _, c := range []struct {
			want, name string
			items      []string
			opt        Option
		}{
			{"name", "", nil, nil}, {"no * or ?", "a*", nil, nil}, {":group", "a:group", nil, nil}, {"at most", strings.Repeat("a", 240), nil, nil},
			{"an item", "g", []string{""}, nil}, {"an item", "g", []string{"a\n"}, nil},
			{"more than 243 bytes", "g", []string{strings.Repeat("a", 244)}, nil}, {"the limit of 10000", "g", numbered("", MaxItems+1), nil},
			{"WithID", "g", nil, WithID("")}, {"reserved", "g", nil, WithMetadata(map[string]string{"raftlock_list": ""})},
			{"25 entries", "g", nil, WithMetadata(tooMuch)}, {"metadata", "g", nil, WithMetadata(map[string]string{"a": strings.Repeat("a", 257)})},
			{"WithPlacement", "g", nil, WithPlacement(nil)}, {"negative", "g", nil, WithSticky(-1)}, {"needs WithSticky", "g", nil, WithCapacity(1)},
			{"at least 1", "g", nil, func(p *participant) { WithSticky(0)(p); WithCapacity(0)(p) }},
			{"only one", "g", nil, func(p *participant) { WithSticky(0)(p); WithPlacement(Balance)(p) }},
		} {
			opts := slices.DeleteFunc([]Option{c.opt}, func(o Option) bool { return o == nil })
			err := Spread(f.Context(), f.Client(), c.name, c.items, func(context.Context, string, int64) error { return nil }, opts...)
			if !errors.Is(err, client.ErrInvalidArgument) || !strings.Contains(err.Error(), c.want) {
				f.Errorf("got %v, want %q", err, c.want)
			}
		}
		if err := Announce(f.Context(), f.Client(), "g", WithTTL(0)); !errors.Is(err, client.ErrInvalidTTL) {
			f.Errorf("without a TTL: %v", err)
		}
		if err := NewElection(nil, "g").Run(f.Context(), nil); !errors.Is(err, client.ErrInvalidArgument) {
			f.Errorf("without a client: %v", err)
		}
	})
}

func TestSpreadEndsWithItsClient(t *testing.T) {
	inCluster(t, func(f *fixture) {
		c := f.Client()
		var closing sync.Once
		err := Spread(f.Context(), c, "g", sixty, func(ctx context.Context, _ string, _ int64) error {
			closing.Do(func() { _ = c.Close() })
			<-ctx.Done()
			return nil
		})
		if !errors.Is(err, client.ErrClientClosed) {
			f.Errorf("got %v", err)
		}
	})
}

func TestStatusCountsTheItemsOfEachInstance(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.candidate(f.Client(), "a", nil)
		f.announce(f.Client(), "b")
		f.spreadWork(f.Client(), "a", sixty, func(ctx context.Context, item string) error {
			if item != sixty[0] {
				<-ctx.Done()
			}
			return nil
		})
		time.Sleep(10 * time.Second)
		groups, err := grouprecord.List(f.Context(), f.Client(), "*")
		if got := fmt.Sprint(groups, err); got != "[{g a [{a 59 false} {b 0 false}] 60 1 false true}] <nil>" {
			f.Errorf("got %s", got)
		}
	})
}

func TestRepeatedItemCountsOnce(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.spread(f.Client(), "a", slices.Concat(sixty, sixty))
		f.spread(f.Client(), "b", sixty)
		f.balanced(time.Second, sixty, "a", "b")
	})
}

func TestShortMaxWaitWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, testcluster.WithLimits(raftlock.Limits{DefaultWait: time.Second, MaxWait: time.Second}))
		f.spread(f.Client(), "a", sixty)
		time.Sleep(5 * time.Second)
		f.spread(f.Client(), "b", sixty)
		f.balanced(time.Second, sixty, "a", "b")
	})
}

func TestLargestAnnouncementFits(t *testing.T) {
	inCluster(t, func(f *fixture) {
		metadata := map[string]string{}
		for _, key := range numbered(strings.Repeat("k", 59), grouprecord.MaxEntries) {
			metadata[key] = strings.Repeat("v", 256)
		}
		f.spreadWork(f.Client(), "a", sixty[:1], func(context.Context, string) error { return errBroken }, WithSticky(0), WithCapacity(1), WithMetadata(metadata))
		time.Sleep(10 * time.Second)
		f.spread(f.Client(), "b", sixty[:1], sticky)
		f.running(time.Second, 1, "b")
	})
}

func TestSpreadLogsThroughEachKindOfClient(t *testing.T) {
	wrappers.Each(t, func(t *testing.T, locks client.Client, log *testlog.Buffer) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, opaque := locks.(wrappers.Opaque)
		_ = Spread(ctx, locks, "g", []string{"a"}, func(ctx context.Context, item string, _ int64) error {
			if owner, err := Owner(ctx, locks, "g", item); err == nil && !opaque && !strings.HasPrefix(owner.ID, "web-1-") {
				t.Errorf("the instance's ID is %q", owner.ID)
			}
			panic("boom")
		})
		wrappers.WantRecord(t, log, "item=a", "boom")
	})
}
