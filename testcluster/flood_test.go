package testcluster_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// abuse uses one stream until that or ctx ends.
type abuse func(ctx context.Context, conn *grpc.ClientConn)

// The disk is slow, so that the bad client's calls queue up. In virtual time only the entries
// of the log are scarce. BenchmarkBesideABadClient in package embed has the processor, too.
func TestBadClientOnAStreamCostsNobodyALock(t *testing.T) {
	// Beside a flood, a call takes three writes instead of one. A renewal has a quarter of the TTL.
	const write, ttl = 100 * time.Millisecond, 1500 * time.Millisecond
	var unread []byte
	for tag := int64(1); tag < 2048; tag += 2 { // valid releases, until a tag comes again
		unread = append(binary.AppendVarint(append(unread, byte(callstream.Release)), tag), 0, 2, 'a', 2, 'a', 2)
	}
	for name, bad := range map[string]abuse{
		"garbage":           sendsOnly([]byte{0xff, 0, 0}),
		"never reads":       sendsOnly(unread),
		"flood of acquires": floods(callstream.Acquire),
		"flood of renewals": floods(callstream.Renew),
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
				healthy, cfg := streaming(t, remote(t, c, nil, 0)), c.ClientConfig()
				conn, err := grpc.NewClient("passthrough:///"+cfg.Endpoints[0], append(cfg.DialOptions, grpc.WithTransportCredentials(insecure.NewCredentials()))...)
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				c.DelayDisk(0, write, 0)
				held, err := client.Hold(t.Context(), healthy, "kept", client.WithTTL(ttl))
				if err != nil {
					t.Fatal(err)
				}
				ctx, stop := context.WithCancel(t.Context())
				var abusing sync.WaitGroup
				defer abusing.Wait()
				defer stop()
				abusing.Go(func() {
					for ctx.Err() == nil {
						bad(ctx, conn)
					}
				})
				time.Sleep(ttl)
				begun := time.Now()
				if err := held.Release(t.Context()); err != nil {
					t.Errorf("the healthy client: %v", err)
				}
				within(t, "its release", time.Since(begun), 0, 3*write+tick)
			}, testcluster.WithGRPC())
		})
	}
}

// sendsOnly sends the same items again and again, and reads nothing.
func sendsOnly(items []byte) abuse {
	return func(ctx context.Context, conn *grpc.ClientConn) {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		wire, err := pb.NewCallsClient(conn).Open(ctx)
		for err == nil {
			err = wire.Send(&pb.Requests{Items: items})
		}
	}
}

// floods keeps the window of a kind of call full.
func floods(kind callstream.Kind) abuse {
	return func(ctx context.Context, conn *grpc.ClientConn) {
		stream := callstream.Open(ctx, conn, func(_, _ string) error { return nil })
		defer func() { <-stream.Done() }()
		var callers sync.WaitGroup
		for i := range testsize.Raced(64, 1024) {
			callers.Go(func() {
				for name := fmt.Sprint("eve-", i); ctx.Err() == nil; {
					if call := stream.Start(&callstream.Request{Kind: kind, LockID: name, ClientID: "eve", Version: 1, TTL: longTTL}); call != nil {
						call.Wait(ctx)
					} else {
						pause(ctx, time.Millisecond) // it is not open yet
					}
				}
			})
		}
		callers.Wait()
	}
}
