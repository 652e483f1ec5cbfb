package main

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
)

const (
	markupLock  = "<b>invoices</b>"
	stagedCycle = `web-1 holds "ledger" and waits for "stock"; web-4 holds "stock" and waits for "ledger"`
)

// stageIncidents gives four instances a deadlock, standbys, a slow lock that was released by force, and an expiry.
func stageIncidents(t *testing.T) (all []*embed.Member, secretFile string) {
	secretFile, secret := newSecretFile(t)
	all = openInstances(t, 4, secret)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	ctx, idle := t.Context(), func(ctx context.Context, _ int64) error { <-ctx.Done(); return nil }
	for _, m := range all {
		eventually(t, "a ready instance", func() bool { return chans.IsClosed(m.Ready()) })
		running.Go(func() { _ = client.Lead(ctx, m.Client(), "election", idle) })
	}
	eventually(t, "three voters", func() bool {
		voters := 0
		for _, m := range all {
			if m.Metrics(ctx).Instance.Role == "voter" {
				voters++
			}
		}
		return voters == 3
	})
	hold := func(m *embed.Member, lock string) *client.Held {
		held, err := client.Hold(ctx, m.Client(), lock, client.WithTTL(time.Hour))
		noError(t, err)
		t.Cleanup(func() { _ = held.Release(ctx) })
		return held
	}
	ledger, stock := hold(all[0], "ledger"), hold(all[3], "stock")
	running.Go(func() { _ = client.Do(ledger.Context(), all[0].Client(), "stock", idle) })
	running.Go(func() { _ = client.Do(stock.Context(), all[3].Client(), "ledger", idle) })

	hold(all[1], markupLock)
	_, err := all[2].Client().EnqueueWaiter(ctx, &client.EnqueueWaiterRequest{LockID: markupLock, ClientID: "export", Timeout: 400 * time.Millisecond})
	noError(t, err)
	eventually(t, "a timeout", func() bool {
		info, err := all[2].Client().GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: markupLock})
		return err == nil && info.WaiterCount == 0
	})
	wantRun(t, 0, "", "release", markupLock, "--force", "--reason", "<i>it hangs</i>", "--endpoints", all[2].ClientAddr(), "--secret-file", secretFile)
	_, err = all[2].Client().Acquire(ctx, &client.AcquireRequest{LockID: "backup", ClientID: "cron", TTL: time.Second})
	noError(t, err)
	return all, secretFile
}

func TestCommandsShowTheHistoryAtEveryInstance(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	all, secretFile := stageIncidents(t)
	for _, m := range all {
		for command, wants := range map[string][]string{
			"top":               {"Deadlock: " + stagedCycle, "standby: web-", "Contention since", "forced release", "stopped renewing"},
			"top --json":        {`"waits_for": "stock"`, `"timed_out": 1`, `"kind": "expiry"`, `@web-1": "web-1"`},
			"get ledger":        {"Deadlock: " + stagedCycle, "same order", "instance  web-1"},
			"get " + markupLock: {"<i>it hangs</i>", "web-2", "█"},
			"get backup --json": {`"kind": "expiry"`, `"matching_events": 1`},
		} {
			for _, want := range wants {
				eventually(t, m.Name()+": "+command+" shows "+want, func() bool {
					var out strings.Builder
					run(t.Context(), append(strings.Fields(command), "--endpoints", m.ClientAddr(), "--secret-file", secretFile), &out, &out)
					return strings.Contains(out.String(), want)
				})
			}
		}
	}
}

// forgetfulMember knows no lock, but remembers an expiry.
type forgetfulMember struct {
	pb.UnimplementedRaftLockServer
	pb.UnimplementedDiagnosticsServer
}

func (forgetfulMember) GetLockInfo(context.Context, *pb.GetLockInfoRequest) (*pb.GetLockInfoResponse, error) {
	return &pb.GetLockInfoResponse{Error: &pb.ErrorDetail{Code: pb.ErrorCode_LOCK_NOT_FOUND}}, nil
}

func (forgetfulMember) GetHistory(context.Context, *pb.GetHistoryRequest) (*pb.History, error) {
	return &pb.History{Events: []*pb.Event{{Kind: pb.Event_EXPIRY, LockId: "backup", Reason: "it froze\x1b[2J"}}}, nil
}

func TestGetShowsTheHistoryOfAForgottenLock(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	server := grpc.NewServer()
	pb.RegisterRaftLockServer(server, forgetfulMember{})
	pb.RegisterDiagnosticsServer(server, forgetfulMember{})
	go func() { _ = server.Serve(l) }() // until Stop
	defer server.Stop()
	get := func(args ...string) string {
		return wantRun(t, 1, "", append([]string{"get", "--endpoints", l.Addr().String()}, args...)...)
	}
	for flag, want := range map[string]string{"--json=false": "it froze", "--json": `"reason": "it froze`} {
		eventually(t, "an escaped reason with "+flag, func() bool {
			out := get("backup", flag)
			return strings.Contains(out, want) && !strings.Contains(out, "\x1b")
		})
	}
	if out := get("back*"); strings.Contains(out, "it froze") {
		t.Errorf("another lock has that history:\n%s", out)
	}
}

func TestLongHistoryInABrowser(t *testing.T) {
	testsize.LongOnly(t)
	b := newBrowser(t, needProgram(t, "chromium", "chromium-browser"))
	all, _ := stageIncidents(t)
	for _, m := range all {
		server := httptest.NewServer(embed.BehindLogin(m.StatusHandler(), func(*http.Request) string { return "admin" }))
		t.Cleanup(func() { _ = server.Config.Close() }) // Close would wait for the stream
		b.call("Page.navigate", object{"url": server.URL}, nil)
		b.await("#source", m.Name())
		b.await("#findings", stagedCycle)
		b.await("#counted", "since")
		for _, want := range []string{markupLock, "1 timed out", "web-2", "peak at"} {
			b.await("#contended", want)
		}
		for _, want := range []string{"Forced release", markupLock, "<i>it hangs</i>", "Lock expired", stagedCycle} {
			b.await("#events", want)
		}
		b.await("#locks tr:last-child.standbys", "election")
		if text := b.text("#locks"); strings.Contains(text, "@") {
			t.Errorf("a holder is not shown by its instance: %s", text)
		}
	}
	for name, width := range map[string]int{"history": 1200, "history-phone": 390} {
		b.emulate(width, 100, "light")
		if got := b.eval(`[document.documentElement.scrollWidth, document.querySelector(".bars .waited").offsetHeight > 20]`); got != strconv.Itoa(width)+",true" {
			t.Errorf("at %d pixels, the page's width and whether the chart has a bar: %s", width, got)
		}
		if *screenshots != "" {
			height, err := strconv.Atoi(b.eval("document.documentElement.scrollHeight"))
			noError(t, err)
			b.emulate(width, height, "light")
			b.screenshot(filepath.Join(*screenshots, name+".png"))
		}
	}

	t.Log("a search for a lock without contention does not deny the waits for others")
	b.eval(`document.querySelector("#search").focus()`)
	b.call("Input.insertText", object{"text": "backup"}, nil)
	b.await("#counted", "no contended lock matches since")
}
