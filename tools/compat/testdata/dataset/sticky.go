package main

// Only commits that have group.WithSticky compile this file. Its commands expect the output of
// raftlock secret in DIR/secret.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/group"
)

func init() { commands["write-sticky"], commands["verify-sticky"] = writeSticky, verifySticky }

const stickyFile = "sticky.json"

// writeSticky exits while a steady instance is at its capacity of one item, and a young one is
// unhealthy because all its work fails. The other items have no owner.
func writeSticky(ctx context.Context, dir string) {
	check(os.Chdir(dir))
	c := startJoin("127.0.77.1", embed.Config{AutoInit: true, InitPause: time.Millisecond})[0].Client()
	time.Sleep(formatDelay)
	<-spreadSticky(ctx, c, "web-1", group.WithCapacity(1))
	fail := func(context.Context, string, int64) error { return errors.New("no database") }
	go func() {
		check(group.Spread(ctx, c, groupName, items, fail, append(instance("web-2"), group.WithSticky(time.Hour))...))
	}()
	unhealthy := func(g grant) bool { return g.Metadata["raftlock_health"] == "unhealthy" }
	for ; ; time.Sleep(100 * time.Millisecond) {
		const atRest = 3 // two announcements and one item
		if held := heldGrants(ctx, c); len(held) == atRest && slices.ContainsFunc(slices.Collect(maps.Values(held)), unhealthy) {
			check(os.WriteFile(stickyFile, must(json.Marshal(held)), 0o600))
			return
		}
	}
}

// verifySticky adds an instance to the stored group. It must take all free items, because neither
// stored instance can.
func verifySticky(ctx context.Context, dir string) {
	check(os.Chdir(dir))
	var stored map[string]grant
	check(json.Unmarshal(must(os.ReadFile(stickyFile)), &stored))
	c := startJoin("127.0.0.1", embed.Config{})[0].Client()
	sameJSON("the group", heldGrants(ctx, c), stored)
	started := spreadSticky(ctx, c, "web-3")
	for range len(items) - 1 {
		<-started
	}
	owned := map[string]int{}
	for _, item := range items {
		owned[must(group.Owner(ctx, c, groupName, item)).ID]++
	}
	fmt.Printf("%d instances, items %v", len(awaitInstances(ctx, c, 0)), owned)
}

// spreadSticky starts a steady instance. The channel reports each item that it starts.
func spreadSticky(ctx context.Context, c client.Client, id string, opts ...group.Option) <-chan string {
	started := make(chan string)
	work := func(ctx context.Context, item string, _ int64) error {
		started <- item
		<-ctx.Done()
		return nil
	}
	opts = append(append(opts, instance(id)...), group.WithSticky(time.Millisecond))
	go func() { check(group.Spread(ctx, c, groupName, items, work, opts...)) }()
	return started
}
