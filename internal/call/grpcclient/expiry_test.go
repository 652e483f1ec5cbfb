package grpcclient_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	. "github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
)

func TestGrantThatTellsItsWaitNeedsNoRead(t *testing.T) {
	const wait, wayBack = 20 * time.Second, time.Second
	for _, told := range []time.Duration{wait, wait + wait/100} { // the member's clock may run fast
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t)
			m := f.member(n1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
				answer, err := yes(ctx, method, req)
				if grant, ok := answer.(*pb.AcquireResponse); ok {
					time.Sleep(wait + wayBack)
					grant.Waited = durationpb.New(told)
				}
				return answer, err
			})
			end := time.Now().Add(wait + grantedTTL)
			h, err := Hold(t.Context(), f.client(nil, n1), "l")
			if err != nil {
				t.Fatal(err)
			}
			defer h.Release(t.Context())
			if early, calls := end.Sub(h.Lock().ExpiresAt), len(m.heardOf("GetLockInfo"))+len(m.heardOf("Renew")); early < 0 || early > time.Second || calls > 0 {
				t.Errorf("the grant ends %v early, after %d more calls", early, calls)
			}
		})
	}
}
