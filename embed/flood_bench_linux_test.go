package embed_test

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/pb"
)

// load is what a healthy client asks for. Each caller makes one pair in each period, or as many as
// it can if that is 0.
type load struct {
	callers int
	period  time.Duration
}

// BenchmarkBesideABadClient measures how much of its throughput a client keeps while another
// client abuses its stream. An operation is a second without that client and a second with it.
// The figures are medians. The bad client runs in this process, so its processor time counts too.
func BenchmarkBesideABadClient(b *testing.B) {
	flatOut := load{callers: 64}
	for _, bad := range []struct {
		name    string
		abuse   func(context.Context, *grpc.ClientConn)
		rate    int64 // its limit of calls a second
		healthy load
	}{
		{"nobody", func(ctx context.Context, _ *grpc.ClientConn) { <-ctx.Done() }, 0, flatOut},
		{"garbage", sendGarbage, 0, flatOut},
		{"never reads", neverRead, 0, flatOut},
		{"refused tries", flood(tryHeldLock), 0, flatOut},
		{"pairs with a limit", flood(takeAndRelease), 300, flatOut},
		{"pairs beside 1000 a second", flood(takeAndRelease), 0, load{100, 100 * time.Millisecond}},
		{"pairs beside 10000 a second", flood(takeAndRelease), 0, load{1000, 100 * time.Millisecond}},
		// Both want all that there is. They share it in proportion to their open calls.
		{"pairs beside 64 callers", flood(takeAndRelease), 0, flatOut},
		{"pairs beside 1024 callers", flood(takeAndRelease), 0, load{callers: 1024}},
	} {
		b.Run(bad.name, func(b *testing.B) {
			leader := startBenchCluster(b, func(cfg *embed.Config) { cfg.Authorize = limitEve(bad.rate) })
			c := dialBench(b, leader, client.StreamOn)
			conn, err := grpc.NewClient(leader.ClientAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUserAgent("eve"))
			if err != nil {
				b.Fatal(err)
			}
			defer conn.Close()
			var kept, cost []float64
			for b.Loop() {
				alone, cpuAlone := pairsInASecond(b, c, bad.healthy)
				ctx, stop := context.WithCancel(b.Context())
				var abusing sync.WaitGroup
				abusing.Go(func() {
					for ctx.Err() == nil {
						bad.abuse(ctx, conn)
					}
				})
				beside, cpuBeside := pairsInASecond(b, c, bad.healthy)
				stop()
				abusing.Wait()
				kept, cost = append(kept, beside/alone), append(cost, cpuBeside/cpuAlone)
			}
			slices.Sort(kept)
			slices.Sort(cost)
			b.ReportMetric(100*kept[len(kept)/2], "%-throughput")
			b.ReportMetric(100*cost[len(cost)/2], "%-cpu/pair")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// limitEve allows everything, but limits the calls of the user agent "eve". It is nil for no limit.
func limitEve(rate int64) access.Func {
	if rate == 0 {
		return nil
	}
	all := []string{"*"}
	return func(ctx context.Context, _ access.Call) (access.Rights, error) {
		if agent := metadata.ValueFromIncomingContext(ctx, "user-agent"); len(agent) > 0 && strings.HasPrefix(agent[0], "eve") {
			return access.Rights{Identity: "eve", Lock: all, Limits: access.Limits{CallsPerSecond: rate}}, nil
		}
		return access.Rights{Identity: "healthy", Lock: all}, nil
	}
}

// pairsInASecond returns the pairs a second of a load, and the processor time of a pair.
func pairsInASecond(b *testing.B, c client.Client, l load) (rate, cpu float64) {
	begun, used := time.Now(), cpuTime(b)
	var pairs atomic.Int64
	var callers sync.WaitGroup
	for w := range l.callers {
		callers.Go(func() {
			due := begun.Add(l.period * time.Duration(w) / time.Duration(l.callers))
			for id := fmt.Sprint("caller-", w); max(time.Since(begun), due.Sub(begun)) < time.Second; pairs.Add(1) {
				if l.period > 0 {
					<-time.After(time.Until(due))
					due = due.Add(l.period)
				}
				got, err := c.Acquire(context.Background(), &client.AcquireRequest{LockID: id, ClientID: id})
				if err == nil {
					_, err = c.Release(context.Background(), &client.ReleaseRequest{LockID: id, ClientID: id, Version: got.Lock.Version})
				}
				if err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	callers.Wait()
	n := float64(pairs.Load())
	return n / time.Since(begun).Seconds(), (cpuTime(b) - used).Seconds() / n
}

// sendUntilItEnds sends the same items as fast as a stream takes them, and reads nothing.
func sendUntilItEnds(ctx context.Context, conn *grpc.ClientConn, items []byte) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	wire, err := pb.NewCallsClient(conn).Open(ctx)
	for err == nil {
		err = wire.Send(&pb.Requests{Items: items})
	}
}

func sendGarbage(ctx context.Context, conn *grpc.ClientConn) {
	sendUntilItEnds(ctx, conn, noise(15<<10))
}

// neverRead sends valid releases. It cannot know which tags are free, and soon uses one twice.
func neverRead(ctx context.Context, conn *grpc.ClientConn) {
	var items []byte
	for tag := int64(1); tag < 2048; tag += 2 {
		items = append(binary.AppendVarint(append(items, byte(callstream.Release)), tag), 0, 2, 'a', 2, 'a', 2)
	}
	sendUntilItEnds(ctx, conn, items)
}

// flood keeps a stream's window full of valid calls.
func flood(step func(call caller, name string)) func(context.Context, *grpc.ClientConn) {
	return func(ctx context.Context, conn *grpc.ClientConn) {
		stream := callstream.Open(ctx, conn, func(_, _ string) error { return nil })
		defer func() { <-stream.Done() }()
		call := func(req *callstream.Request) callstream.Reply {
			c := stream.Start(req)
			if c == nil {
				<-time.After(10 * time.Millisecond) // it is not open yet
			} else if c.Wait(ctx) {
				return c.Reply
			}
			return callstream.Reply{}
		}
		var callers sync.WaitGroup
		for range 1024 {
			callers.Go(func() {
				for name := rand.Text(); ctx.Err() == nil; {
					step(call, name)
				}
			})
		}
		callers.Wait()
	}
}

type caller func(*callstream.Request) callstream.Reply

// tryHeldLock asks for the lock that the set-up of the benchmarks holds.
func tryHeldLock(call caller, name string) {
	call(&callstream.Request{Kind: callstream.Acquire, LockID: "held", ClientID: name})
}

func takeAndRelease(call caller, name string) {
	if got := call(&callstream.Request{Kind: callstream.Acquire, LockID: name, ClientID: name}); got.Kind == callstream.Granted {
		call(&callstream.Request{Kind: callstream.Release, LockID: name, ClientID: name, Version: got.Version})
	}
}
