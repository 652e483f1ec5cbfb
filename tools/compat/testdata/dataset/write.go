package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
)

const (
	locksPerFill = 30
	heldLocks    = 2 * locksPerFill * 5 / 6 // two fills, and each releases every sixth lock

	// formatDelay lets the members agree on their newest format. Old builds do not report when they have.
	formatDelay = 2 * time.Second
)

// write leaves locks in snapshots ("early/N"), and others only in the log ("late/N").
func write(ctx context.Context, dir string) {
	members := start(dir, raftlock.Snapshots{MinLogBytes: 2048})
	time.Sleep(formatDelay)
	fill(ctx, members[0].Client(), "early")
	for i, m := range members {
		check(m.Close())
		require(len(must(filepath.Glob(filepath.Join(dir, names[i], "snapshots", "*.snap")))) > 0, "%s took no snapshot", names[i])
	}
	members = start(dir, raftlock.Snapshots{})
	time.Sleep(formatDelay)
	fill(ctx, members[1].Client(), "late")
	check(os.WriteFile(filepath.Join(dir, listFile), must(json.Marshal(list(ctx, members[2].Client()))), 0o600))
}

// fill takes, renews and releases locks, and adds waiters. It takes shares if the build has them.
func fill(ctx context.Context, c client.Client, prefix string) {
	for i := range locksPerFill {
		id := fmt.Sprint(prefix, "/", i)
		request := client.AcquireRequest{
			LockID: id, ClientID: "owner", RequestID: id, TTL: time.Hour,
			Metadata: map[string]string{"text": "größe 鍵 " + id, "empty": ""},
		}
		if i%6 == 3 && makeShare(&request) {
			other := request
			other.ClientID, other.RequestID = "sharer", id+"-2"
			must(c.Acquire(ctx, &other))
		}
		token := must(c.Acquire(ctx, &request)).Lock.Version
		switch i % 6 {
		case 0:
			for w := range int32(3) {
				must(c.EnqueueWaiter(ctx, &client.EnqueueWaiterRequest{LockID: id, ClientID: fmt.Sprint("waiter", w), Priority: w % 2, Timeout: time.Hour}))
			}
		case 1:
			must(c.Release(ctx, &client.ReleaseRequest{LockID: id, ClientID: "owner", Version: token}))
		case 2:
			must(c.Renew(ctx, &client.RenewRequest{LockID: id, ClientID: "owner", Version: token, NewTTL: 2 * time.Hour}))
		}
	}
}

// makeShare uses reflection, because old builds lack the fields.
func makeShare(request *client.AcquireRequest) bool {
	v := reflect.ValueOf(request).Elem()
	if !v.FieldByName("Weight").IsValid() {
		return false
	}
	v.FieldByName("Weight").SetInt(1)
	v.FieldByName("Limit").SetInt(5)
	return true
}
