package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// What the commands that look at a cluster say, and those that release.
func TestLooking(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	locks := f.client()
	acquire := func(name, owner string, metadata map[string]string) *client.Lock {
		t.Helper()
		got, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: name, ClientID: owner, TTL: time.Hour, Metadata: metadata})
		if err != nil {
			t.Fatal(err)
		}
		return got.Lock
	}
	invoices := acquire("invoices", "web-1", map[string]string{"purpose": "billing", "build": "7"})
	acquire("invoices-old", "web-2", nil)
	given := acquire("reports", "web-2", nil)
	if _, err := locks.Release(t.Context(), &client.ReleaseRequest{LockID: "reports", ClientID: "web-2", Version: given.Version}); err != nil {
		t.Fatal(err)
	}
	for i, waiter := range []string{"web-3", "web-4"} {
		_, err := locks.EnqueueWaiter(t.Context(), &client.EnqueueWaiterRequest{LockID: "invoices", ClientID: waiter, Timeout: time.Hour, Priority: int32(5 * i)})
		if err != nil {
			t.Fatal(err)
		}
	}
	s := &session{t: t, endpoints: f.endpoints()}
	s.run("ls")
	s.run("ls", "--all")
	s.run("ls", "*-old", "--json")
	s.run("ls", "--contested")
	s.run("ls", "--metadata", "build=7")
	s.run("ls", "--owner", "nobody")
	s.run("ls", "--owner", "nobody", "--json")
	s.run("get", "invoices")
	s.run("get", "invoices", "--waiters")
	s.run("get", "invoices", "--waiters", "--json")
	s.run("get", "reports")
	s.run("get", "reports", "--json")
	s.run("get", "unknown")
	s.run("status")
	s.run("status", "--json")
	s.run("release", "invoices")
	s.run("release", "invoices", "--client-id", "web-1", "--token", "1")
	s.run("release", "invoices", "--client-id", "web-9", "--token", "1")
	s.run("release", "invoices", "--force", "--client-id", "web-9")
	if code, _ := s.run("release", "invoices", "--client-id", "web-1", "--token", fmt.Sprint(invoices.Version)); code != 0 {
		t.Errorf("exit code %d", code)
	}
	s.run("release", "invoices", "--client-id", "web-4", "--token", fmt.Sprint(invoices.Version)) // the next one's
	s.run("release", "invoices", "--force")
	s.run("release", "invoices", "--force")
	s.run("release", "invoices", "--force")
	s.run("release", "unknown", "--force")
	golden(t, "looking.txt", calm(s.said.String()))
}

// The JSON is for programs: it says what the library says.
func TestLookingJSON(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	got, err := f.client().Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me", TTL: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	s := &session{t: t, endpoints: f.endpoints()}
	var list []view.Lock
	_, out := s.run("ls", "--json")
	if err := json.Unmarshal([]byte(out), &list); err != nil || len(list) != 1 {
		t.Fatalf("%v: %s", err, out)
	}
	if v := list[0]; v.Token != got.Lock.Version || !v.Held || v.Left <= 0 || v.Left > 60 || !v.AcquiredAt.Equal(got.Lock.AcquiredAt) {
		t.Errorf("%+v, want %+v", v, got.Lock)
	}
	var members []memberView
	_, out = s.run("status", "--json")
	if err := json.Unmarshal([]byte(out), &members); err != nil || len(members) != 1 || members[0].Locks != 1 || !members[0].Serving {
		t.Errorf("%v: %s", err, out)
	}
}

func TestPeerPortAsEndpoint(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	peer := newFleet(t, 1, nil).members[0].PeerAddr()
	eventually(t, "the error suggests the client port", func() bool { // a write can fail first, with another text
		_, err := execute(t.Context(), []string{"ls", "--timeout", "1s", "--endpoints", peer}, io.Discard, io.Discard)
		return err != nil && strings.Contains(err.Error(), "client port, not its peer port")
	})
}

func TestListingsHideJobRecordsAndNameHTTPCallers(t *testing.T) {
	t.Parallel()
	f, record := newFleet(t, 1, nil), jobrecord.NewLock("report")
	state := jobrecord.Record{State: jobrecord.Done, Due: time.Now()}.Metadata()
	_, err := f.client().Acquire(t.Context(), &client.AcquireRequest{LockID: record, ClientID: "schedule", TTL: time.Hour, Metadata: state})
	noError(t, err)
	for lock, caller := range map[string]string{"invoices": "worker at 10.0.0.7", "odd": "\x1b[2J"} {
		_, err := f.client().Acquire(t.Context(), &client.AcquireRequest{LockID: lock, ClientID: "http-1", TTL: time.Hour, Metadata: map[string]string{input.CallerKey: caller}})
		noError(t, err)
	}
	for args, shown := range map[string]bool{"ls": true, "ls --no-job-records": false, "top": false} {
		var said string
		eventually(t, args+" names the caller", func() bool { // top gives a read only 3 s
			s := &session{t: t, endpoints: f.endpoints()}
			code, _ := s.run(strings.Fields(args)...)
			said = s.said.String()
			return code == 0 && strings.Contains(said, "http-1 (worker at 10.0.0.7)")
		})
		if strings.Contains(said, record) != shown || strings.Contains(said, "\x1b") {
			t.Errorf("%s prints %q", args, said)
		}
	}
}
