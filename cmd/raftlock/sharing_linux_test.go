package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// takeShare takes a share for an hour. It repeats the call until the members have met.
func takeShare(t *testing.T, locks client.Client, req client.AcquireRequest) (lock *client.Lock) {
	t.Helper()
	req.RequestID, req.TTL = "r", time.Hour
	eventually(t, "a share is granted", func() bool {
		res, err := locks.Acquire(t.Context(), &req)
		lock = res.Lock
		return err == nil
	})
	return lock
}

func TestLockCommandShares(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	reader := takeShare(t, f.client(), client.AcquireRequest{LockID: "catalog", ClientID: "reader", Limit: client.Unlimited})
	encoder := takeShare(t, f.client(), client.AcquireRequest{LockID: "encoder", ClientID: "encoder", Weight: 2, Limit: 3})
	const show = ` -- sh -c echo$IFS$((RAFTLOCK_TOKEN>RAFTLOCK_FLOOR)):$RAFTLOCK_FLOOR`
	for _, c := range []struct {
		args string
		code int
		says string
	}{
		{"lock catalog --shared --try" + show, 0, fmt.Sprint("1:", reader.Version)},
		{"lock encoder --permits 1/3 --try" + show, 0, fmt.Sprint("1:", encoder.Version)},
		{"lock alone" + show, 0, "0:1"},
		{"lock catalog --try -- true", exitNotAcquired, "held by reader"},
		{"lock encoder --permits 2/3 --try -- true", exitNotAcquired, "held by encoder"},
		{"lock a --shared --permits 1/2 -- true", exitUsage, "give one of them"},
		{"lock a --shared --and b -- true", exitUsage, "holds its locks alone"},
		{"lock a --permits 5 -- true", exitUsage, "must be N/M"},
		{"lock a --permits 0/5 -- true", exitUsage, "must be N/M"},
		{"lock a --permits 6/5 -- true", exitUsage, "must be N/M"},
	} {
		p := f.raftlock(strings.Fields(c.args)...)
		p.Env = append(p.Env, "RAFTLOCK_FLOOR=7") // of an outer lock
		if code, said := p.run(), p.out.String()+p.err.String(); code != c.code || !strings.Contains(said, c.says) {
			t.Errorf("%s: exit code %d and %q, want %d and %q", c.args, code, said, c.code, c.says)
		}
	}
}

// What ls, get and release say about a lock with several holders.
func TestLookingAtShares(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	locks := f.client()
	var tokens []string
	for i, owner := range []string{"web-1", "web-2", "web-3", "web-4"} {
		share := client.AcquireRequest{LockID: "encoder", ClientID: owner, Weight: int32(1 + i/3), Limit: 5, Metadata: map[string]string{"job": fmt.Sprint(i)}}
		tokens = append(tokens, fmt.Sprint(takeShare(t, locks, share).Version))
	}
	waited := make(chan error, 1)
	go func() {
		_, err := locks.Acquire(t.Context(), &client.AcquireRequest{
			LockID: "encoder", ClientID: "web-5", RequestID: "r", Weight: 3, Limit: 5, TTL: time.Hour, Wait: true, WaitTimeout: time.Hour,
		})
		waited <- err
	}()
	eventually(t, "web-5 waits", func() bool {
		info, err := locks.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "encoder"})
		return err == nil && info.WaiterCount == 1
	})
	s := &session{t: t, endpoints: f.endpoints()}
	s.run("ls")
	s.run("ls", "--owner", "web-3")
	s.run("get", "encoder", "--waiters")
	s.run("release", "encoder", "--force", "--token", "1")
	s.run("release", "encoder", "--force", "--token", tokens[1])
	s.run("release", "encoder", "--client-id", "web-3", "--token", tokens[2])
	s.run("get", "encoder", "--waiters", "--json")
	s.run("release", "encoder", "--force")
	if err := <-waited; err != nil {
		t.Error(err)
	}
	s.run("get", "encoder")
	golden(t, "shares.txt", calm(s.said.String()))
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
		"a b":     "not as you say",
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
