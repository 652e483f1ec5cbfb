package callstream

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
)

// Callers that give up at any moment never get the reply of another call.
func TestEachCallGetsItsOwnReply(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		s := l.open()
		var callers sync.WaitGroup
		for caller := range int64(200) {
			random := rand.New(rand.NewPCG(testsize.FirstSeed(), uint64(caller)))
			callers.Go(func() {
				for i := range int64(20) {
					ctx, cancel := context.WithCancel(t.Context())

					if random.IntN(3) == 0 {
						go cancel()
					}
					version := 100*caller + i
					c := s.Start(&Request{Kind: Renew, LockID: strings.Repeat("a", 256), Version: version})
					if c != nil && c.Wait(ctx) {
						if c.Reply.Kind != Granted || c.Reply.Version != version {
							t.Errorf("call %d ends with %+v, %v", version, c.Reply, c.Err)
						}
						c.Recycle()
					}
					cancel()
				}
			})
		}
		callers.Wait()
		synctest.Wait()
		if calls := l.calls.Load(); !s.IsOpen() || calls < 1024 {
			t.Errorf("after %d calls the stream is open: %v", calls, s.IsOpen())
		}
	})
}

func TestRenewalsPassAFullWindowOfWaits(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		s := l.open()
		var waits []*Call
		for range window {
			waits = append(waits, l.start(s, slowAcquire))
		}
		if s.Start(new(quickAcquire)) != nil {
			t.Error("the stream takes more acquires than its window")
		}
		l.want(l.start(s, quickRenew), Granted)
		close(l.proceed)
		for _, c := range waits {
			l.want(c, Granted)
		}
		l.want(l.start(s, quickAcquire), Granted)
		if s.Start(&Request{Kind: Acquire, Metadata: map[string]string{"k": strings.Repeat("v", maxMetadata)}}) != nil {
			t.Error("the stream takes a large call")
		}

		time.Sleep(3 * idleLimit)
		if n := l.server.workers.Load(); n != 0 {
			t.Errorf("an idle stream has %d workers", n)
		}
		l.want(l.start(s, quickAcquire), Granted)
	})
}

func TestWaitBrieflyGivesUp(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		s := l.open()
		for _, pause := range []time.Duration{0, Briefly / 3, time.Minute} {
			time.Sleep(pause)
			begun := time.Now()
			if l.start(s, slowAcquire).WaitBriefly(context.Background()) {
				t.Fatal("the call is over")
			}
			if took := time.Since(begun); took < Briefly/2 || took > Briefly {
				t.Errorf("it took %v", took)
			}
		}
	})
}

func TestCancelAndDeadlineEndOnlyTheirCall(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		s := l.open()
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if l.start(s, slowAcquire).Wait(ctx) || l.ended(callctx.ErrConnectionLost) != 1 {
			t.Fatal("the cancel has not ended the call")
		}
		l.want(l.start(s, Request{Kind: Acquire, LockID: "slow", Within: time.Millisecond}), Failed)
		if l.ended(callctx.ErrConnectionLost) != 2 || l.ended(context.DeadlineExceeded) != 1 {
			t.Fatalf("the causes are %v", l.causes)
		}
		l.want(l.start(s, Request{Kind: Acquire, LockID: "a", Within: time.Millisecond}), Granted)
		next := l.start(s, slowAcquire) // by the same worker
		time.Sleep(time.Minute)
		close(l.proceed)
		l.want(next, Granted)
	})
}

func TestCallsOfABrokenStreamAreUnknown(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		s := l.open()
		c := l.start(s, slowAcquire)
		synctest.Wait()
		l.grpc.Stop()
		l.wantUnknown(c)
		<-s.Done()
		if l.ended(callctx.ErrConnectionLost) != 1 || s.Start(new(quickRenew)) != nil {
			t.Error("the stream goes on")
		}
	})
}

func TestLeavingAnswersOrDeclinesEachCall(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		l.declines = true
		s := l.open()
		wait, renewal := l.start(s, slowAcquire), l.start(s, slowRenew)
		synctest.Wait()
		close(l.leave)
		l.want(wait, Failed)
		l.want(l.start(s, quickRenew), Declined)
		close(l.proceed)
		l.want(renewal, Granted)
		<-s.Done()
		if calls := l.calls.Load(); calls != 2 {
			t.Errorf("%d calls were made", calls)
		}
	})
}

// Only the member's last message says that a call without a reply was not made.
func TestEndsOfAStream(t *testing.T) {
	ends := map[string]*pb.Replies{
		"last":            {Last: true},
		"without a word":  nil,
		"garbage":         {Items: []byte{0xff}, Last: true},
		"a tag not open":  {Items: appendReply(nil, &Reply{Kind: Granted, tag: 2}), Last: true},
		"another cluster": {Items: appendReply(nil, &Reply{Kind: Granted})},
	}
	for name, end := range ends {
		withLink(t, func(t *testing.T, l *link) {
			t.Log(name)
			l.serve = func(wire pb.Calls_OpenServer) error {
				_ = wire.Send(&pb.Replies{Cluster: "cluster", Leader: "leader"}) // the client tells if it fails
				if _, err := wire.Recv(); err != nil || end == nil {
					return err
				}
				l.alien.Store(name == "another cluster")
				end.Cluster, end.Leader, end.Number = "cluster", "leader", 2
				return wire.Send(end)
			}
			if c := l.start(l.open(), quickAcquire); name == "last" {
				l.want(c, Declined)
			} else {
				l.wantUnknown(c)
			}
		})
	}
}

// doubling is a proxy that passes on the first request, or the first grant, again and again.
type doubling struct {
	pb.Calls_OpenServer
	requests bool
	first    *pb.Requests
	grant    *pb.Replies
}

func (d *doubling) Recv() (*pb.Requests, error) {
	frame, err := d.Calls_OpenServer.Recv()
	if d.first = cmp.Or(d.first, frame); d.requests && err == nil {
		frame = d.first
	}
	return frame, err
}

func (d *doubling) Send(frame *pb.Replies) error {
	if !d.requests && len(frame.GetItems()) > 0 {
		d.grant = cmp.Or(d.grant, frame)
		frame = d.grant
	}
	return d.Calls_OpenServer.Send(frame)
}

// The next call has the same tag. It must not get the grant of the first.
func TestDoubledMessageDoesNotAnswerTheNextCall(t *testing.T) {
	for name, requests := range map[string]bool{"request": true, "reply": false} {
		t.Run(name, func(t *testing.T) {
			withLink(t, func(t *testing.T, l *link) {
				l.serve = func(wire pb.Calls_OpenServer) error {
					return l.server.Serve(&doubling{Calls_OpenServer: wire, requests: requests}, l, l.leave)
				}
				s := l.open()
				l.want(l.start(s, quickAcquire), Granted)
				l.wantUnknown(l.start(s, quickAcquire))
			})
		})
	}
}

func TestStreamThatIsRefusedTakesNoCall(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		l.serve = func(pb.Calls_OpenServer) error {
			<-l.proceed
			return status.Error(codes.Unimplemented, "")
		}
		s := l.open()
		if s.Start(new(quickAcquire)) != nil {
			t.Error("it takes a call before the greeting")
		}
		close(l.proceed)
		if <-s.Done(); s.WasOpen() {
			t.Error("it was open")
		}
	})
}

func TestClientThatBreaksARuleLosesItsStream(t *testing.T) {
	slow := appendRequest(nil, &slowAcquire)
	for name, items := range map[string][]byte{
		"nothing":            nil,
		"garbage":            {0xff, 0, 0, 0, 0},
		"a reply":            appendReply(nil, &Reply{Kind: Declined}),
		"a tag in use":       slow,
		"beyond the window":  appendRequest(nil, &Request{Kind: Acquire, tag: 2 * window}),
		"the wrong window":   appendRequest(nil, &Request{Kind: Acquire, tag: 1}),
		"text is not UTF-8":  appendRequest(nil, &Request{Kind: Acquire, tag: 2, LockID: "\xff"}),
		"too large":          appendRequest(nil, &Request{Kind: Acquire, tag: 2, LockID: strings.Repeat("a", maxFrame)}),
		"a flood of cancels": {byte(cancel), 4, byte(cancel), 4},
	} {
		withLink(t, func(t *testing.T, l *link) {
			other, wire, begun := l.open(), l.raw(), time.Now()
			for _, items := range [][]byte{slow, items} {
				if err := wire.Send(&pb.Requests{Items: items}); err != nil {
					t.Fatal(err)
				}
			}
			if l.ended(callctx.ErrConnectionLost) != 1 || l.calls.Load() != 1 {
				t.Fatalf("%s: %d calls were made, and these have ended: %v", name, l.calls.Load(), l.causes)
			}
			l.want(l.start(other, quickRenew), Granted)
			if err := readToEnd(wire); status.Code(err) != codes.InvalidArgument || time.Since(begun) != penalty {
				t.Errorf("%s: the stream ends after %v with %v", name, time.Since(begun), err)
			}
		})
	}
}

// Many gRPC libraries close their side of a stream when they have nothing more to send.
func TestClientThatClosesItsSideGetsItsReplies(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		wire := l.raw()
		items := appendRequest(nil, &Request{Kind: Acquire, tag: 0, LockID: "slow", Wait: true})
		items = appendRequest(items, &Request{Kind: Renew, tag: 1, LockID: "slow"})
		if err := errors.Join(wire.Send(&pb.Requests{Items: items}), wire.CloseSend()); err != nil {
			t.Fatal(err)
		}
		if lost := l.ended(callctx.ErrConnectionLost); lost != 1 {
			t.Errorf("%d calls have ended, but only the wait should", lost)
		}
		close(l.proceed)
		var kinds [2]Kind
		for last := false; !last; {
			message, err := wire.Recv()
			if err != nil {
				t.Fatal(err)
			}
			if message.GetCluster() != "cluster" || message.GetLeader() != "leader" {
				t.Errorf("a message lacks its headers: %v", message)
			}
			for d := (decoder{rest: message.GetItems()}); len(d.rest) > 0; {
				reply := d.reply()
				kinds[reply.tag] = reply.Kind
			}
			last = message.GetLast()
		}
		if err := readToEnd(wire); !errors.Is(err, io.EOF) || kinds != [2]Kind{Failed, Granted} {
			t.Errorf("the replies are %v, and the stream ends with %v", kinds, err)
		}
	})
}

func readToEnd(wire pb.Calls_OpenClient) (err error) {
	for err == nil {
		_, err = wire.Recv()
	}
	return err
}

func TestClientThatDoesNotReadLosesItsStream(t *testing.T) {
	for _, calls := range []int32{100, window} {
		withLink(t, func(t *testing.T, l *link) {
			other := l.open()
			l.serve = func(wire pb.Calls_OpenServer) error { return l.server.Serve(hog{wire}, l, l.leave) }
			wire := l.raw()
			for i := range calls {
				_ = wire.Send(&pb.Requests{Items: appendRequest(nil, &Request{Kind: Renew, LockID: "large", tag: 2*i + 1})}) // it may have ended
				if i%32 == 0 {
					synctest.Wait()
				}
			}
			l.want(l.start(other, quickRenew), Granted)
			if unsent := l.server.unsent.Load(); unsent > maxUnsentOfAll/connectionShare+32*maxFrame {
				t.Errorf("after %d calls, the server keeps %d bytes", calls, unsent)
			}
			time.Sleep(sendLimit)
			synctest.Wait()
			if unsent := l.server.unsent.Load(); unsent != 0 {
				t.Errorf("after %d calls and %v, the server keeps %d bytes", calls, sendLimit, unsent)
			}
		})
	}
}

// A batch of renewals ends in one entry of the log, and each reply has its lock's metadata.
func TestClientThatReadsGetsAWindowOfLargeReplies(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		s := l.open()
		calls := make([]*Call, window)
		for i := range calls {
			calls[i] = l.start(s, Request{Kind: Renew, LockID: "slow and large"})
		}
		synctest.Wait()
		close(l.proceed)
		for _, c := range calls {
			l.want(c, Granted)
		}
	})
}

func TestServerWithoutRoomDeclines(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		l.declines = true
		s := l.open()
		l.server.workers.Add(maxWorkers)
		l.want(l.start(s, quickRenew), Declined)
		l.server.workers.Add(-maxWorkers)
		l.server.unsent.Add(2 * maxUnsentOfAll)
		l.want(l.start(s, quickRenew), Declined)
		l.server.unsent.Add(-2 * maxUnsentOfAll)
		l.want(l.start(s, quickRenew), Granted)
		if calls := l.calls.Load(); calls != 1 {
			t.Errorf("%d calls were made", calls)
		}
	})
}

// hog is a stream from another address than those of the link.
type hog struct {
	pb.Calls_OpenServer
}

func (h hog) Context() context.Context {
	return peer.NewContext(h.Calls_OpenServer.Context(), &peer.Peer{Addr: &net.TCPAddr{Port: 666}})
}

func TestOneConnectionTakesOnlyItsShare(t *testing.T) {
	const streams = 5 // one more than the share has room for
	withLink(t, func(t *testing.T, l *link) {
		l.declines = true
		other := l.open()
		l.serve = func(wire pb.Calls_OpenServer) error { return l.server.Serve(hog{wire}, l, l.leave) }
		for range streams {
			s := l.open()
			for range window {
				l.start(s, slowAcquire)
			}
		}
		if synctest.Wait(); l.server.workers.Load() != maxWorkers/connectionShare {
			t.Errorf("one connection has %d workers", l.server.workers.Load())
		}
		l.want(l.start(other, quickRenew), Granted)
	})
	withLink(t, func(t *testing.T, l *link) {
		other := l.open()
		l.serve = func(wire pb.Calls_OpenServer) error { return l.server.Serve(hog{wire}, l, l.leave) }
		for range streams {
			wire := l.raw()
			for i := range int32(300) { // 3 MB of replies that nobody reads
				if err := wire.Send(&pb.Requests{Items: appendRequest(nil, &Request{Kind: Renew, LockID: "large", tag: 2*i + 1})}); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
		}
		if unsent := l.server.unsent.Load(); unsent > maxUnsentOfAll/connectionShare+maxFrame {
			t.Errorf("one connection has %d bytes of unsent replies", unsent)
		}
		l.want(l.start(other, quickRenew), Granted)
	})
}

func TestWaitHearsOnceThatItIsQueued(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		c, heard := l.start(l.open(), Request{Kind: Acquire, LockID: "slow queue", Wait: true}), 0
		c.OnQueued = func() { heard++ }
		if c.WaitBriefly(t.Context()) || heard != 1 {
			t.Errorf("the call has heard it %d times", heard)
		}
		close(l.proceed)
		l.want(c, Granted)
	})
}

// Without numbers, a doubled message would go unnoticed.
func TestMessageWithoutANumberEndsTheStream(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		wire := l.raw()
		if err := wire.Calls_OpenClient.Send(&pb.Requests{Items: appendRequest(nil, &quickAcquire)}); err != nil {
			t.Fatal(err)
		}
		_ = wire.CloseSend() // it never fails
		if err := readToEnd(wire); status.Code(err) != codes.InvalidArgument || l.calls.Load() != 0 {
			t.Errorf("the stream ends with %v after %d calls", err, l.calls.Load())
		}
	})
}

// With the asker of another call, a withdrawal would spare a grant that it must end.
func TestWithdrawalKeepsItsOwnAsker(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		s := l.open()
		calls := map[int64]*Call{}
		for _, asker := range []int64{0, 9} {
			l.start(s, Request{Kind: Acquire, LockID: "a", Asker: 7})
			calls[asker] = l.start(s, Request{Kind: Withdraw, LockID: "a", Asker: uint64(asker)})
		}
		for asker, c := range calls {
			if l.want(c, Granted); c.Reply.Version != asker {
				t.Errorf("the member got the asker %d, want %d", c.Reply.Version, asker)
			}
		}
	})
}

func TestRenewalsPassACrowdOfWithdrawals(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		s := l.open()
		for s.Start(&Request{Kind: Withdraw, LockID: "slow"}) != nil {
		}
		l.want(l.start(s, quickRenew), Granted)
	})
}
