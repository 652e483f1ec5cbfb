package hostile

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
)

// Each cancelled acquire brings a withdrawal. When these take too much memory, the member
// closes their connection. That must not be the connection of the renewals.
func TestRenewalIsNotCutOffWithWithdrawals(t *testing.T) {
	renewing := make(chan struct{})
	beginRenewal := sync.OnceFunc(func() { close(renewing) })
	slow, hurry := context.WithCancel(t.Context())
	m := openMember(t, nil, grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		switch req.(type) {
		case *pb.RenewRequest:
			beginRenewal()
			<-slow.Done()
		case *pb.CancelWaitRequest:
			<-slow.Done()
		}
		return handle(ctx, req)
	}))
	c, err := client.Dial(client.Config{Endpoints: []string{m.ClientAddr()}, Stream: client.StreamOff})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	defer hurry()
	held, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "held", ClientID: "a", TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	c.SetRetryPolicy(client.RetryPolicy{}) // a repeat would hide the failure
	renewed := make(chan error, 1)
	go func() {
		_, err := c.Renew(t.Context(), &client.RenewRequest{LockID: "held", ClientID: "a", Version: held.Lock.Version, NewTTL: time.Hour})
		beginRenewal()
		renewed <- err
	}()
	<-renewing
	ended, end := context.WithCancel(t.Context())
	end()
	for i := range 2 * budget / (16 << 10) { // a repeat whose context has ended is only withdrawn
		_, _ = c.Acquire(ended, &client.AcquireRequest{LockID: "busy", ClientID: "a", RequestID: strconv.Itoa(i), Wait: true, Attempt: 2})
	}
	select {
	case <-m.full:
		hurry()
		err = <-renewed
	case err = <-renewed:
	}
	if err != nil {
		t.Errorf("the renewal has failed: %v", err)
	}
}
