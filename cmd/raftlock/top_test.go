package main

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestTopShowsMembersLocksAndQueues(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	f := newFleet(t, 3, nil)
	if _, err := f.client().Acquire(t.Context(), &client.AcquireRequest{LockID: "invoices", ClientID: "web-1", TTL: time.Hour}); err != nil {
		t.Fatal(err)
	}
	if _, err := f.client().EnqueueWaiter(t.Context(), &client.EnqueueWaiterRequest{LockID: "invoices", ClientID: "web-2", Timeout: time.Hour}); err != nil {
		t.Fatal(err)
	}
	top := func(args ...string) []byte {
		var out bytes.Buffer
		run(t.Context(), append([]string{"top", "--endpoints", f.endpoints()}, args...), &out, &out)
		return out.Bytes()
	}
	want := regexp.MustCompile(`(?s)1 held, 1 waiting.*\nn3 +(Leader|Follower) +0 +\S+ +serving\n.*\ninvoices +web-1 +\S+s +\S+s +1 +web-2 \(\S+s\)\n\n\d+ of \d+ recent events\n.* leader change `)
	eventually(t, "top shows the cluster", func() bool { return want.Match(top()) })
	eventually(t, "top finds no other lock", func() bool {
		var view overview.View
		return json.Unmarshal(top("--json", "report"), &view) == nil && len(view.Members) == 3 && view.LocksError == "" && len(view.Locks) == 0
	})
}

func TestTopShowsAdviceAndNeverAPartOfACommand(t *testing.T) {
	f := overview.Finding{Text: "stuck", Advice: []string{"stop\x1b it"}, Command: "raftlock release a --force --token 12345", Risk: "It may go on."}
	text := strings.Join(findingLines(f), "\n") + "\n"
	joined := func(height int) string { return strings.ReplaceAll(redraw(text, 41, height), "\x1b[K\n", "") }
	if got := joined(20); !strings.Contains(got, f.Command) || !strings.Contains(got, f.Risk) || !strings.Contains(got, "stop\uFFFD it") {
		t.Errorf("the screen is %q", got)
	}
	if got := joined(4); strings.Contains(got, "raftlock") {
		t.Errorf("a short screen is %q", got)
	}
}

func TestTopFitsTheScreenAndSendsNoForeignCommands(t *testing.T) {
	text := printable("a\x1b[2Jb") + "\n" + strings.Repeat("é", 20) + "\nbelow the screen\n"
	const want = "\x1b[Ha\uFFFD[2Jb\x1b[K\néééééééé\x1b[K\n\x1b[J"
	if got := redraw(text, 9, 3); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
