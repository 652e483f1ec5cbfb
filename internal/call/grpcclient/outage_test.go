package grpcclient_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	. "github.com/raftlock/raftlock/client"
)

// outage is a time in which the network drops all packets, and says nothing.
type outage struct {
	from, until time.Time
	sleep       func(time.Duration) // in virtual time
}

// deliver returns when TCP gets a packet through that is sent now. As on Linux, it resends
// after 200 ms, and doubles the pause each time.
func (o outage) deliver() {
	for pause := 200 * time.Millisecond; !time.Now().Before(o.from) && time.Now().Before(o.until); pause *= 2 {
		o.sleep(pause)
	}
}

// resending is a connection that lasts through an outage.
type resending struct {
	net.Conn
	outage
}

func (c resending) Write(b []byte) (int, error) {
	c.deliver()
	return c.Conn.Write(b)
}

func (c resending) Read(b []byte) (int, error) {
	defer c.deliver()
	return c.Conn.Read(b)
}

// behind returns a client whose connections suffer the outage. A renewal takes write.
func behind(t *testing.T, o outage, write time.Duration, addresses []string) *remote {
	f := newFleet(t)
	for _, address := range addresses {
		f.member(address, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			if method == "Renew" {
				time.Sleep(write)
			}
			return grantsAsAsked(ctx, method, req)
		})
	}
	return f.client(f.wrapping(func(conn net.Conn, _ string) net.Conn { return resending{conn, o} }), addresses...)
}

// The promise of WithTTL. The TTLs with a fraction are the worst: a quarter of each ends
// just after a resend, so TCP doubles the outage.
func TestHolderOutlastsAnOutageOfAQuarterOfItsTTL(t *testing.T) {
	const ms = time.Millisecond
	for _, ttl := range []time.Duration{2000 * ms, 2410 * ms, 5610 * ms, 12010 * ms, 24810 * ms, defaultTTL} {
		write := ttl / 50
		for lost, after := range map[string]time.Duration{
			"the renewal": ttl / 3, "its answer": ttl/3 + write/2, "the renewal, briefly": ttl / 6, "the second renewal": 2 * (ttl / 3),
		} {
			for _, addresses := range [][]string{{n1}, {n1, n2, n3}} {
				synctest.Test(t, func(t *testing.T) {
					from := time.Now().Add(after)
					c := behind(t, outage{from, from.Add(ttl / 4), time.Sleep}, write, addresses)
					err := Do(t.Context(), c, "l", func(context.Context, int64) error {
						time.Sleep(2 * ttl)
						return nil
					}, WithTTL(ttl))
					if err != nil {
						t.Errorf("TTL %v, %d members, the network drops %s: %v", ttl, len(addresses), lost, err)
					}
					time.Sleep(ttl) // the members end their writes
				})
			}
		}
	}
}

// The time of a renewal is divided among the members, and gets shorter with each failure.
// After an outage, no part of it is long enough for a slow write.
func TestHolderWithSlowWritesOutlastsAnOutage(t *testing.T) {
	const ttl = 3 * time.Second
	synctest.Test(t, func(t *testing.T) {
		from := time.Now().Add(ttl / 3)
		c := behind(t, outage{from, from.Add(ttl / 4), time.Sleep}, ttl/10, []string{n1, n2, n3})
		held, err := Hold(t.Context(), c, "l", WithTTL(ttl))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * ttl)
		if err := held.Release(t.Context()); err != nil {
			t.Error(err)
		}
		time.Sleep(ttl) // the members end their writes
	})
}

// The same happens during an election, in which all members keep the renewals. The leader
// that hangs is asked first each time. What waits for it ends when another has answered.
func TestHolderWithSlowWritesOutlastsAnElection(t *testing.T) {
	const ttl = 3 * time.Second
	synctest.Test(t, func(t *testing.T) {
		f, elected := newFleet(t), time.Now().Add(ttl/3+2*ttl/5)
		var hanging atomic.Int32
		f.member(n1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			if method == "Acquire" {
				return grantsAsAsked(ctx, method, req)
			}
			hanging.Add(1)
			defer hanging.Add(-1)
			<-ctx.Done()
			return nil, ctx.Err()
		})
		for _, address := range []string{n2, n3} {
			f.member(address, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
				time.Sleep(max(time.Until(elected), 0) + ttl/20)
				return yes(ctx, method, req)
			})
		}
		c := f.client(nil, n1, n2, n3)
		c.Connect(t.Context())
		synctest.Wait() // all are connected, and the first comes first
		held, err := Hold(t.Context(), c, "l", WithTTL(ttl))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * ttl)
		if n := hanging.Load(); n != 0 {
			t.Errorf("%d renewals still wait at the member that hangs", n)
		}
		if err := held.Release(t.Context()); err != nil {
			t.Error(err)
		}
		time.Sleep(ttl) // the members end their writes
	})
}
