package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// parallelUnlessRaced is for a test that would starve the others on the race detector's one processor.
func parallelUnlessRaced(t *testing.T) {
	if !testsize.Race {
		t.Parallel()
	}
}

// blockListings leaves listings unread until the only member of f refuses all further ones.
func blockListings(t *testing.T, f *fleet) {
	t.Helper()
	locks, metadata := f.client(), map[string]string{}
	for i := range 32 {
		metadata[fmt.Sprintf("%064d", i)] = strings.Repeat("x", 256)
	}
	for i := range 50 {
		takeShare(t, locks, client.AcquireRequest{LockID: "large", ClientID: fmt.Sprint(i), Limit: client.Unlimited, Metadata: metadata})
	}
	conn, err := grpc.NewClient(f.endpoints(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStaticStreamWindowSize(64<<10))
	noError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	direct, err := client.Dial(client.Config{Endpoints: []string{f.endpoints()}})
	noError(t, err)
	t.Cleanup(func() { _ = direct.Close() })
	eventually(t, "listings are refused", func() bool {
		unread, err := conn.NewStream(t.Context(), &grpc.StreamDesc{}, pb.RaftLock_GetLockInfo_FullMethodName)
		noError(t, err)
		noError(t, unread.SendMsg(&pb.GetLockInfoRequest{LockId: "large", IncludeWaiters: true}))
		_, err = unread.Header() // it comes with the answer
		noError(t, err)
		_, err = direct.GetLocks(t.Context(), &client.GetLocksRequest{Filter: &client.LockFilter{LockIDPattern: "none"}})
		return errors.Is(err, client.ErrRateLimit)
	})
}

// Any holder can block listings. That must not keep an operator from taking its locks away.
func TestLongForcedReleaseNeedsNoListing(t *testing.T) {
	testsize.LongOnly(t)
	parallelUnlessRaced(t)
	f := newFleet(t, 1, nil)
	takeShare(t, f.client(), client.AcquireRequest{LockID: "exclusive", ClientID: "a"})
	for _, holder := range []string{"a", "b", "c"} {
		takeShare(t, f.client(), client.AcquireRequest{LockID: "shared", ClientID: holder, Limit: client.Unlimited})
	}
	blockListings(t, f)
	s := &session{t: t, endpoints: f.endpoints()}
	if code, out := s.run("release", "shared", "--force", "--client-id", "b"); code != exit.Failed {
		t.Errorf("a holder that cannot be found: exit code %d: %s", code, out)
	}
	for _, name := range []string{"exclusive", "shared"} {
		if code, out := s.run("release", name, "--force"); code != 0 || f.owner(name) != "" {
			t.Errorf("%s: exit code %d, held by %q: %s", name, code, f.owner(name), out)
		}
	}
}

// failingListings passes all calls on, except listings.
type failingListings struct {
	client.RaftLockClient
	err   error
	asked int
}

func (f *failingListings) GetLockInfo(ctx context.Context, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	if !req.IncludeWaiters {
		return f.RaftLockClient.GetLockInfo(ctx, req)
	}
	f.asked++
	return nil, f.err
}

func force(t *testing.T, locks client.RaftLockClient, name string) error {
	cmd := releaseCommand()
	cmd.SetContext(t.Context())
	cmd.SetOut(io.Discard)
	return (&releasing{force: true}).takeAway(cmd, locks, name)
}

// A busy member refuses a listing after 5 s. By then the command has gone on to the next member.
func TestForcedReleaseGoesOnWhenListingsTimeOut(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	takeShare(t, f.client(), client.AcquireRequest{LockID: "exclusive", ClientID: "a"})
	for _, holder := range []string{"a", "b", "c"} {
		takeShare(t, f.client(), client.AcquireRequest{LockID: "shared", ClientID: holder, Limit: client.Unlimited})
	}
	for name, listings := range map[string]int{"exclusive": 0, "shared": 1} {
		locks := &failingListings{RaftLockClient: f.client(), err: client.ErrTimeout}
		if err := force(t, locks, name); err != nil || f.owner(name) != "" {
			t.Errorf("%s: %v, held by %q", name, err, f.owner(name))
		}
		if locks.asked != listings {
			t.Errorf("%s: it has waited for %d listings, want %d", name, locks.asked, listings)
		}
	}
}

// leavingHolder lets a holder release its grant just before it is forced.
type leavingHolder struct {
	client.RaftLockClient
	holder string
}

func (l leavingHolder) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	if req.ClientID == l.holder {
		own := &client.ReleaseRequest{LockID: req.LockID, ClientID: req.ClientID, Version: req.Version}
		if _, err := l.RaftLockClient.Release(ctx, own); err != nil {
			return nil, err
		}
	}
	return l.RaftLockClient.Release(ctx, req)
}

func TestLastOfSeveralHoldersMayLeaveDuringAForcedRelease(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	for _, holder := range []string{"a", "b"} {
		takeShare(t, f.client(), client.AcquireRequest{LockID: "shared", ClientID: holder, Limit: client.Unlimited})
	}
	locks := &failingListings{RaftLockClient: leavingHolder{f.client(), "b"}, err: client.ErrRateLimit}
	if err := force(t, locks, "shared"); err != nil || f.owner("shared") != "" {
		t.Errorf("%v, held by %q", err, f.owner("shared"))
	}
}

// shortListings lists two holders at most, as if no more fitted into an answer.
type shortListings struct{ client.RaftLockClient }

func (s shortListings) GetLockInfo(ctx context.Context, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	info, err := s.RaftLockClient.GetLockInfo(ctx, req)
	if err == nil {
		info.Holders = info.Holders[:min(len(info.Holders), 2)]
	}
	return info, err
}

// By the new leader's clock, the waiter's grant seems older than those that are forced.
func TestForcedReleaseSparesAWaiterAlthoughTheClockIsBehind(t *testing.T) {
	for name, wrap := range map[string]func(client.RaftLockClient) client.RaftLockClient{
		"no listings": func(c client.RaftLockClient) client.RaftLockClient {
			return &failingListings{RaftLockClient: c, err: client.ErrRateLimit}
		},
		"short listings": func(c client.RaftLockClient) client.RaftLockClient { return shortListings{c} },
	} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 3)
			old, locks := c.Leader(), c.Client()
			c.SkewRate(old, 500_000)
			time.Sleep(4 * time.Second)
			c.SkewRate(old, 0)
			for _, holder := range []string{"a", "b", "c"} {
				takeShare(t, locks, client.AcquireRequest{LockID: "shared", ClientID: holder, Limit: 3})
			}
			c.TransferLeadership((old + 1) % 3)
			var waiter sync.WaitGroup
			defer waiter.Wait()
			waiter.Go(func() {
				takeShare(t, locks, client.AcquireRequest{LockID: "shared", ClientID: "waiter", Limit: 3, Wait: true})
			})
			time.Sleep(100 * time.Millisecond)

			noError(t, force(t, wrap(locks), "shared"))
			info, err := locks.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "shared"})
			if err != nil || info.OwnerID != "waiter" {
				t.Errorf("%s: the waiter does not hold the lock: %+v, %v", name, info, err)
			}
		})
	}
}

// The holders have so much metadata that one answer cannot list them all.
func TestLongForcedReleaseOfManyHolders(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	const holders = 350
	f := newFleet(t, 1, nil)
	locks, metadata := f.client(), map[string]string{}
	for i := range 32 {
		metadata[fmt.Sprintf("%064d", i)] = strings.Repeat("x", 256)
	}
	for i := range holders {
		takeShare(t, locks, client.AcquireRequest{LockID: "a", ClientID: fmt.Sprint(i), Limit: client.Unlimited, Metadata: metadata})
	}
	info, err := locks.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a", IncludeWaiters: true})
	if err != nil || info.HolderCount != holders || len(info.Holders) >= holders {
		t.Fatalf("the answer is not cut short: %v", err)
	}
	s := &session{t: t, endpoints: f.endpoints()}
	if code, out := s.run("release", "a", "--force"); code != 0 || strings.Count(out, "released") != holders {
		t.Errorf("exit code %d after %d releases", code, strings.Count(out, "released"))
	}
}

// manyHolders lists only the first two holders, as a member does if its answer is full.
type manyHolders struct {
	client.RaftLockClient
	holders []*client.HolderInfo
}

func (m *manyHolders) GetLockInfo(context.Context, *client.GetLockInfoRequest) (*client.LockInfo, error) {
	first := m.holders[0]
	return &client.LockInfo{
		OwnerID: first.ClientID, Version: first.Version,
		HolderCount: int32(len(m.holders)), Holders: slices.Clone(m.holders[:min(2, len(m.holders))]),
	}, nil
}

func (m *manyHolders) Release(_ context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	m.holders = slices.DeleteFunc(m.holders, func(h *client.HolderInfo) bool { return h.Version == req.Version })
	return &client.ReleaseResult{Released: true}, nil
}

// The client that is to be forced may have grants among the holders that no answer lists.
func TestForcedReleaseOfAClientThatIsNotListed(t *testing.T) {
	for owners, says := range map[string]string{
		"x a b x": "--token",
		"a b x":   "--token",
		"x a x":   "",
		"x x x a": "",
		"x a b":   "",
		"a b":     "which does not match",
	} {
		locks := new(manyHolders)
		for i, owner := range strings.Fields(owners) {
			locks.holders = append(locks.holders, &client.HolderInfo{ClientID: owner, Version: int64(i + 1)})
		}
		cmd := releaseCommand()
		cmd.SetOut(io.Discard)
		err := (&releasing{clientID: "x", force: true}).takeAway(cmd, locks, "a")
		if (err == nil) != (says == "") || !strings.Contains(fmt.Sprint(err), says) {
			t.Errorf("holders %s: %v, want %q", owners, err, says)
		}
		if err == nil && slices.ContainsFunc(locks.holders, func(h *client.HolderInfo) bool { return h.ClientID == "x" }) {
			t.Errorf("holders %s: success, but x still holds the lock", owners)
		}
	}
}
