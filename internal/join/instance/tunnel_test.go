package instance

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/pb"
)

// callTap watches the streams that an instance opens for lock calls.
type callTap struct {
	raftlock.Transport
	older  bool // its peers do not know such streams
	stream atomic.Pointer[tappedStream]
	frames atomic.Int64 // sent on them after the question
}

type tappedStream struct {
	raftlock.PeerStream
	tap *callTap
}

func (t *callTap) Dial(ctx context.Context, addr string) (raftlock.PeerStream, error) {
	s, err := t.Transport.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &tappedStream{s, t}, nil
}

func (s *tappedStream) Send(frame []byte) error {
	key := []byte(`"calls":1`)
	switch {
	case s.tap.stream.Load() == s:
		s.tap.frames.Add(1)
	case s.tap.older:
		frame = bytes.Replace(frame, key, []byte(`"unknown":1`), 1)
	case bytes.Contains(frame, key):
		s.tap.stream.Store(s)
	}
	return s.PeerStream.Send(frame)
}

// startTapped adds a non-member to a new cluster. It has made calls at the leader.
func (s *site) startTapped(tap *callTap, options ...grpc.DialOption) (leader, in *Instance) {
	leader, _ = s.withClients()
	in = s.start("d", func(cfg *Config) {
		tap.Transport, cfg.Transport = cfg.Transport, tap
		cfg.DialOptions, cfg.Stream = options, client.StreamOn
	})
	<-in.Ready()
	for _, lock := range []string{"first", "second"} { // the first may go to a follower, if that connects sooner
		s.hold(in, lock)
		synctest.Wait()
	}
	return leader, in
}

func TestLockCallsTakeTheTunnelOnlyIfTheyMust(t *testing.T) {
	for name, c := range map[string]struct {
		older   bool
		options []grpc.DialOption
		frames  int64
	}{
		"by default":       {frames: 2},
		"to an older peer": {older: true},
		"with DialOptions": {options: []grpc.DialOption{grpc.WithUserAgent("host")}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, tap := newSite(t), &callTap{older: c.older}
				_, in := s.startTapped(tap, c.options...)
				before := tap.frames.Load()
				s.check(client.Do(t.Context(), in.Client(), "orders", func(context.Context, int64) error { return nil }))
				if got := tap.frames.Load() - before; got != c.frames {
					t.Errorf("%d frames went outside the tunnel, want %d", got, c.frames)
				}
			})
		})
	}
}

func TestWaitKeepsItsPlaceWhenOnlyTheStreamOfCallsBreaks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, tap := newSite(t), new(callTap)
		leader, in := s.startTapped(tap)
		unlock, granted := make(chan struct{}), make(chan string, 3)
		for _, at := range []*Instance{leader, in, leader} {
			go func() {
				err := client.Do(t.Context(), at.Client(), "orders", func(context.Context, int64) error {
					granted <- at.cfg.Host
					<-unlock
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			}()
			time.Sleep(time.Second)
		}
		broken := tap.stream.Load()
		s.check(broken.Close())
		time.Sleep(10 * time.Second)
		close(unlock)
		if _, second, _ := <-granted, <-granted, <-granted; second != "d" {
			t.Errorf("the second holder is %s", second)
		}
		if synctest.Wait(); tap.stream.Load() == broken {
			t.Error("no new stream was opened")
		}
	})
}

// Other builds send these frames, so the samples never change.
func TestStreamOfCallsOfVersion1(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		leader, clients := s.withClients("d")
		open := func(cluster string) raftlock.PeerStream {
			stream, err := clients[0].dialCalls(t.Context(), leader.address())
			s.check(err)
			t.Cleanup(func() { _ = stream.Close() })
			s.check(stream.Send([]byte(cluster)))
			return stream
		}
		if _, err := open("0000000000000001").Recv(); err == nil {
			t.Error("a stream for another cluster is greeted")
		}
		stream := open(leader.ClusterID())
		withdrawal, _ := hex.DecodeString("0a0a0a02000261026202630010012002") // of lock a, client b and request c, with tag 1
		s.check(stream.Send(withdrawal))
		for _, items := range []string{"", "\x0b\x02"} { // the greeting, and Withdrawn
			frame, err := stream.Recv()
			s.check(err)
			var got pb.Replies
			if err := proto.Unmarshal(frame, &got); err != nil || got.Cluster != leader.ClusterID() || string(got.Items) != items {
				t.Errorf("got %v (%v), want the items %q", &got, err, items)
			}
		}
	})
}

// Other programs may not retry, so a member does it for them, once.
func TestMemberLeavesTheRetriesToTheClientOfAnInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		all := leaderFirst(s.found("a", "b", "c"))
		time.Sleep(10 * time.Second)
		follower := all[1]
		s.cutOff(all[0], all[1:]...)
		acquire := func(at backend.Backend, lock string) error {
			_, err := at.Acquire(t.Context(), backend.Caller{}, &client.AcquireRequest{LockID: lock, ClientID: "holder", RequestID: "1", TTL: time.Minute})
			return err
		}
		var calls sync.WaitGroup
		defer calls.Wait()
		calls.Go(func() {
			if err := acquire(follower.Backend(), "a"); err != nil {
				t.Errorf("the call of another program: %v", err)
			}
		})
		calls.Go(func() {
			if err := acquire(seatBackend{in: follower}, "b"); !errors.Is(err, client.ErrOutcomeUnknown) {
				t.Errorf("the call of another instance: %v", err)
			}
		})
		_, err := follower.callNode(t.Context(), &callstream.Request{Kind: callstream.Acquire, LockID: "c", ClientID: "holder", RequestID: "1", TTL: time.Minute})
		if !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("the call of its host: %v", err)
		}
	})
}
