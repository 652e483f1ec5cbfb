package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
)

// follow runs raftlock watch. expect reads its next line, and interrupt ends it.
func follow(t *testing.T, f *fleet, args ...string) (expect func(text string), interrupt func()) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	r, w := io.Pipe()
	var errOut bytes.Buffer
	ended := make(chan int, 1)
	go func() {
		ended <- run(ctx, append(args, "--endpoints", f.endpoints()), w, &errOut)
		_ = w.Close() // always nil
	}()
	lines := bufio.NewReader(r)
	expect = func(text string) {
		t.Helper()
		if line, err := lines.ReadString('\n'); !strings.Contains(line, text) {
			t.Errorf("%v prints %q, %v; want %q", args, line, err, text)
		}
	}
	return expect, func() {
		t.Helper()
		cancel()
		rest, _ := io.ReadAll(lines) // it ends with the pipe
		if code := <-ended; code != exit.Interrupted || len(rest)+errOut.Len() > 0 {
			t.Errorf("%v ends with code %d: %s%s", args, code, rest, &errOut)
		}
	}
}

func TestWatchCommand(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	named, endNamed := follow(t, f, "watch", "worker/1", "--json")
	named(`{"lock":"worker/1","held":false,`)
	h, err := client.Hold(t.Context(), f.client(), "worker/1", client.And("other"), client.WithTTL(time.Hour),
		client.WithClientID("web-2"), client.WithMetadata(map[string]string{"address": "here"}))
	if err != nil {
		t.Fatal(err)
	}
	named(`{"lock":"worker/1","held":true,"owner":"web-2",`)
	all, endAll := follow(t, f, "watch", "worker/*")
	all(fmt.Sprintf(" worker/1 is held by web-2, token %d, address=here\n", h.Token()))
	if err := h.Release(t.Context()); err != nil {
		t.Error(err)
	}
	named(`{"lock":"worker/1","held":false,`)
	all(" worker/1 is free\n")
	endNamed()
	endAll()
}

func TestWatchCommandWithoutACluster(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	for _, endpoint := range []string{"127.0.0.1:1", silent.Addr().String()} {
		var out bytes.Buffer
		if code := run(t.Context(), []string{"watch", "--endpoints", endpoint, "--timeout", "100ms"}, &out, &out); code != exit.NoCluster {
			t.Errorf("%s: exit code %d: %s", endpoint, code, &out)
		}
	}
}
