package instance

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/mandate"
)

// borderGuard counts the dials to hosts whose names begin with a prefix.
type borderGuard struct {
	raftlock.Transport
	prefix    string
	crossings *atomic.Int64
}

func (g borderGuard) Dial(ctx context.Context, addr string) (raftlock.PeerStream, error) {
	if strings.HasPrefix(addr, g.prefix) {
		g.crossings.Add(1)
	}
	return g.Transport.Dial(ctx, addr)
}

// onOneServer names the same primary for each database, so nothing shows that a record is a copy.
type onOneServer struct{ *database }

func (d onOneServer) LoadFromPrimary(ctx context.Context) ([]byte, string, arbiter.Primary, error) {
	record, version, err := d.Load(ctx)
	return record, version, arbiter.Primary{ID: "one"}, err
}

// move starts a stopped instance at another host, with its disk.
func (e *environment) move(old *Instance, host string, adjust ...func(*Config)) *Instance {
	in, err := e.open(host, old.cfg.Disk.(*memoryDisk), append(adjust, func(c *Config) {
		c.Arbiter, c.ArbiterGrace, c.Ephemeral, c.Resolve = e.store, old.cfg.ArbiterGrace, true, nil
		c.Node.Limits = old.cfg.Node.Limits
	})...)
	e.check(err)
	return in
}

// Staging has the disk of one of production's voters, and the same secret. It gets two dumps, between which production's
// other voters have answered the roll call. So it sees their entries appear, as it would in a database that it shared.
func TestRollCallInACopyLeadsNobodyToProduction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		production, staging := s.environment(), s.environment()
		production.withoutJoin, staging.withoutJoin = true, true
		production.store, staging.store = onOneServer{production.database}, onOneServer{staging.database}
		old := production.start("old1", "old2", "old3")
		s.token(old[0], 20*time.Second)
		time.Sleep(5 * time.Second)
		s.hold(old[0], "kept")
		production.kill(old...)
		staging.refreshFrom(production)

		var crossings atomic.Int64
		guarded := func(c *Config) { c.Transport = borderGuard{c.Transport, "p", &crossings} }
		q := []*Instance{staging.move(old[2], "s1", guarded), staging.start("s2")[0]}
		p := []*Instance{production.move(old[0], "p1"), production.move(old[1], "p2")}
		for begun := time.Now(); len(mandate.Peek(production.database.dump()).RollCall.Members) < 2; time.Sleep(10 * time.Millisecond) {
			if time.Since(begun) > 10*time.Second {
				t.Fatal("production's voters have not answered the roll call")
			}
		}
		staging.refreshFrom(production)
		s.token(p[0], 10*time.Second)
		if _, err := p[1].Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "kept", ClientID: "second"}); !errors.Is(err, client.ErrLockHeld) {
			t.Errorf("production has lost its lock: %v", err)
		}
		s.areApart(p, q)
		if crossings.Load() > 0 {
			t.Errorf("staging has dialled production %d times", crossings.Load())
		}
		if slices.ContainsFunc([]*environment{production, staging}, func(e *environment) bool { return mandate.Peek(e.database.dump()).RollCall.Members != nil }) {
			t.Error("a renewal has kept the roll call")
		}
	})
}

// atLocation is a database with a name of its own on that server.
type atLocation struct {
	onOneServer
	name string
}

func (d atLocation) Describe() arbiter.Description { return arbiter.Description{Location: d.name} }

// Staging begins with copies of the database and of most disks, and production has moved since. If staging went on
// in production's generation, the next copy of the database alone would lead it to that record's writer.
func TestCopiedVotersBeginAGenerationOfTheirOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		production, staging := s.environment(), s.environment()
		production.withoutJoin, staging.withoutJoin = true, true
		production.store, staging.store = atLocation{onOneServer{production.database}, "production"}, atLocation{onOneServer{staging.database}, "staging"}
		old := production.start("old1", "old2", "old3")
		s.token(old[0], 20*time.Second)
		time.Sleep(5 * time.Second)
		production.kill(old...)
		staging.refreshFrom(production)
		q := []*Instance{staging.move(old[0], "s1"), staging.move(old[1], "s2")}
		s.token(q[0], time.Minute)
		s.token(q[1], 10*time.Second)
		time.Sleep(5 * time.Second)
		staging.kill(q...)

		later := mandate.Peek(production.database.dump())
		later.Writer, later.Sequence = "p1:1", later.Sequence+1000
		dump, err := later.Seal(nil)
		s.check(err)
		staging.restore(dump)
		var crossings atomic.Int64
		staging.move(q[0], "s3", func(c *Config) { c.Transport = borderGuard{c.Transport, "p", &crossings} })
		if time.Sleep(10 * time.Second); crossings.Load() > 0 {
			t.Errorf("staging has dialled production %d times", crossings.Load())
		}
	})
}
