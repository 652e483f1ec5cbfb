package main

// Only commits that have the packages group and mutex compile this file. Its commands expect
// the output of raftlock secret in DIR/secret.

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/mutex"
)

func init() { commands["write-groups"], commands["verify-groups"] = writeGroups, verifyGroups }

const (
	groupsFile = "groups.json"
	groupName  = "shop"
)

var (
	items   = []string{"0", "1", "eu/orders", "größe"}
	mutexes = []string{"locked", "kept"}
)

// groupData is what the writing build has left in the cluster.
type groupData struct {
	Leader    group.Holder
	Instances []group.Instance
	Owners    map[string]group.Holder // by item
	Grants    map[string]grant        // by lock, with the keys of metadata that package group hides
}

// writeGroups exits while one instance leads and owns all items, another is only announced,
// and a set has one mutex locked and one kept.
func writeGroups(ctx context.Context, dir string) {
	check(os.Chdir(dir))
	c := startJoin("127.0.77.1", embed.Config{AutoInit: true, InitPause: time.Millisecond})[0].Client()
	time.Sleep(formatDelay)
	takeGroup(ctx, c, "web-1")
	go func() { check(group.Announce(ctx, c, groupName, instance("web-2")...)) }()
	awaitInstances(ctx, c, 2)
	set := mutex.New(c, mutex.WithTTL(time.Hour), mutex.Keep(time.Hour), mutex.WithMetadata(map[string]string{"host": "web-1"}))
	for _, name := range mutexes {
		check(set.Lock(ctx, name))
	}
	check(set.Unlock(ctx, "kept"))
	check(os.WriteFile(groupsFile, must(json.Marshal(readGroup(ctx, c))), 0o600))
}

// verifyGroups reads the stored group. Then it releases the stored grants, and takes their place.
func verifyGroups(ctx context.Context, dir string) {
	check(os.Chdir(dir))
	var stored groupData
	check(json.Unmarshal(must(os.ReadFile(groupsFile)), &stored))
	c := startJoin("127.0.0.1", embed.Config{})[0].Client()
	sameJSON("the group", readGroup(ctx, c), stored)
	set := mutex.New(c)
	for _, name := range mutexes {
		require(!must(set.TryLock(ctx, name)), "the mutex %q has two holders", name)
	}
	for name, g := range stored.Grants {
		must(c.Release(ctx, &client.ReleaseRequest{LockID: name, ClientID: g.OwnerID, Version: g.Version}))
	}
	for _, name := range mutexes {
		check(set.Lock(ctx, name))
	}
	takeGroup(ctx, c, "web-3")
	for item, owner := range readGroup(ctx, c).Owners {
		require(owner.ID == "web-3" && owner.Token > stored.Owners[item].Token, "%q has gone from %+v to %+v", item, stored.Owners[item], owner)
	}
	fmt.Printf("%d locks, %d instances, %d items, leader %s", len(stored.Grants), len(stored.Instances), len(stored.Owners), stored.Leader.ID)
}

func instance(id string) []group.Option {
	return []group.Option{group.WithID(id), group.WithTTL(time.Hour), group.WithMetadata(map[string]string{"address": id + ".test:8080"})}
}

// takeGroup returns when a new instance leads, and owns all items.
func takeGroup(ctx context.Context, c client.Client, id string) {
	started := make(chan struct{})
	lead := func(ctx context.Context, _ int64) error {
		started <- struct{}{}
		<-ctx.Done()
		return nil
	}
	work := func(ctx context.Context, _ string, token int64) error { return lead(ctx, token) }
	go func() { check(group.NewElection(c, groupName, instance(id)...).Run(ctx, lead)) }()
	go func() { check(group.Spread(ctx, c, groupName, items, work, instance(id)...)) }()
	for range 1 + len(items) {
		<-started
	}
}

func awaitInstances(ctx context.Context, c client.Client, least int) []group.Instance {
	for instances, err := range group.Watch(ctx, c, groupName) {
		if err == nil && len(instances) >= least {
			return instances
		}
	}
	panic("the watch has ended")
}

func readGroup(ctx context.Context, c client.Client) groupData {
	data := groupData{
		Leader: must(group.NewElection(c, groupName).Leader(ctx)), Instances: awaitInstances(ctx, c, 0),
		Owners: map[string]group.Holder{}, Grants: heldGrants(ctx, c),
	}
	for _, item := range items {
		data.Owners[item] = must(group.Owner(ctx, c, groupName, item))
	}
	return data
}

func heldGrants(ctx context.Context, c client.Client) map[string]grant {
	held := map[string]grant{}
	for l, err := range client.Locks(ctx, c, &client.LockFilter{OnlyHeld: true}) {
		check(err)
		held[l.LockID] = grant{OwnerID: l.OwnerID, Version: l.Version, AcquiredAt: l.AcquiredAt, Metadata: l.Metadata}
	}
	return held
}
