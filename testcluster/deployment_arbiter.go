package testcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/base/proof"
)

// An Arbiter is the in-memory arbiter of a [Deployment], with faults. It is safe for concurrent use.
type Arbiter struct {
	late sync.WaitGroup // writes that are still on their way

	mu       sync.Mutex
	record   []byte
	version  string
	work     []workRow
	writes   int
	requests int
	primary  int  // counts the restores
	isSplit  bool // each instance sees another primary
	// With proves, it vouches for the version of a closing write, as PostgreSQL does, until a restore.
	proves   bool
	original string
	dice     *rand.Rand
	faults   arbiterFaults
}

type arbiterFaults struct {
	delay      time.Duration
	delaysOnly *Instance // nil for all
	lost       float64
	lateBy     time.Duration
	down       bool
	cutFrom    []*Instance
}

// DeployWithArbiter is like [Deploy], but the instances have ephemeral disks and an arbiter with the
// default grace period. As with embed.Run, they find each other only through that arbiter, and bootstrap
// the cluster themselves.
func DeployWithArbiter(tb testing.TB, instances int) *Deployment {
	tb.Helper()
	d := NewDeployment(tb, DeploymentConfig{Arbiter: true, WithoutJoin: true})
	for range instances {
		d.Start("")
	}
	d.Settle()
	return d
}

// Arbiter returns the deployment's arbiter. It exists even if no instance uses it.
func (d *Deployment) Arbiter() *Arbiter { return d.arbiter }

// UseArbiter changes DeploymentConfig.Arbiter for the instances that start from now on, like a new
// release of the service.
func (d *Deployment) UseArbiter(on bool) { d.cfg.Arbiter = on }

func (a *Arbiter) change(f func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f()
}

// Delay makes each request take that long, half before and half after it takes effect.
func (a *Arbiter) Delay(delay time.Duration) { a.change(func() { a.faults.delay = delay }) }

// LoseAnswers makes that share of the writes fail for their callers, although they take effect. Each
// does so after a random time of up to late, if the record has not changed by then.
func (a *Arbiter) LoseAnswers(share float64, late time.Duration) {
	a.change(func() { a.faults.lost, a.faults.lateBy = share, late })
}

// Down makes the arbiter unreachable for all instances, also for those that start later. Requests hang
// until they time out.
func (a *Arbiter) Down() { a.change(func() { a.faults.down = true }) }

// Cut is like Down, for the given instances only.
func (a *Arbiter) Cut(instances ...*Instance) {
	a.change(func() { a.faults.cutFrom = append(a.faults.cutFrom, instances...) })
}

// Heal undoes Delay, LoseAnswers, Down and Cut.
func (a *Arbiter) Heal() { a.change(func() { a.faults = arbiterFaults{} }) }

// Delete deletes the record.
func (a *Arbiter) Delete() { a.change(func() { a.record, a.version = nil, "" }) }

// Backup returns a function that rolls the record and its version back to their current state, like
// the restore of a database, or the promotion of a replica that lacks the later writes. The arbiter then
// reports another primary.
func (a *Arbiter) Backup() (restore func()) { return a.backup(1) }

func (a *Arbiter) backup(newPrimaries int) (restore func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	record, version, work := a.record, a.version, slices.Clone(a.work)
	return func() {
		a.change(func() {
			a.record, a.version, a.work, a.primary = record, version, slices.Clone(work), a.primary+newPrimaries
			a.original = ""
		})
	}
}

// Requests returns how many reads and writes the instances have begun.
func (a *Arbiter) Requests() (n int) {
	a.change(func() { n = a.requests })
	return n
}

// Store returns direct access to the record. Faults do not apply to it.
func (a *Arbiter) Store() arbiter.Store { return arbiterRecord{a} }

type arbiterRecord struct{ *Arbiter }

func (a arbiterRecord) Load(ctx context.Context) (record []byte, version string, _ error) {
	a.change(func() { record, version = slices.Clone(a.record), a.version })
	return record, version, ctx.Err()
}

func (a arbiterRecord) Swap(ctx context.Context, version string, record []byte) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	if version != a.version {
		return arbiter.ErrConflict
	}
	a.writes++
	a.record, a.version = slices.Clone(record), strconv.Itoa(a.writes)
	if a.proves && proof.IsClosing(ctx) {
		a.original = a.version
	}
	return nil
}

// arbiterLink is one instance's way to the arbiter.
type arbiterLink struct {
	*Arbiter
	from *Instance
}

var errAnswerLost = errors.New("testcluster: the arbiter's answer was lost")

// travel is the way there, or back.
func (l arbiterLink) travel(ctx context.Context) error {
	var faults arbiterFaults
	l.change(func() { faults = l.faults })
	if faults.delaysOnly != nil && faults.delaysOnly != l.from {
		faults.delay = 0
	}
	arrival := time.After(faults.delay / 2)
	if faults.down || slices.Contains(faults.cutFrom, l.from) {
		arrival = nil
	}
	select {
	case <-arrival:
	case <-ctx.Done():
		return ctx.Err()
	}
	if !l.from.process.waitWhilePaused() {
		return errAnswerLost
	}
	return nil
}

func (l arbiterLink) Load(ctx context.Context) ([]byte, string, error) {
	record, version, _, err := l.LoadFromPrimary(ctx)
	return record, version, err
}

func (l arbiterLink) LoadFromPrimary(ctx context.Context) (record []byte, version string, from arbiter.Primary, _ error) {
	l.change(func() { l.requests++ })
	if err := l.travel(ctx); err != nil {
		return nil, "", from, err
	}
	l.change(func() {
		record, version = slices.Clone(l.record), l.version
		from = arbiter.Primary{ID: strconv.Itoa(l.primary)}
		proof.Tell(ctx, func() proof.Findings { return proof.Findings{ClosedVersion: l.original} })
		if l.isSplit {
			from.ID += fmt.Sprintf("/%p", l.from)
		}
	})
	return record, version, from, errors.Join(ctx.Err(), l.travel(ctx))
}

func (l arbiterLink) Swap(ctx context.Context, version string, record []byte) error {
	return l.write(ctx, func(ctx context.Context) error { return l.Store().Swap(ctx, version, record) })
}

func (l arbiterLink) write(ctx context.Context, swap func(context.Context) error) error {
	var lost bool
	var lateBy time.Duration
	l.change(func() {
		l.requests++
		lost, lateBy = l.dice.Float64() < l.faults.lost, time.Duration(l.dice.Float64()*float64(l.faults.lateBy))
	})
	if err := l.travel(ctx); err != nil {
		return err
	}
	if lost {
		l.late.Add(1)
		time.AfterFunc(lateBy, func() {
			defer l.late.Done()
			_ = swap(context.Background()) // nobody waits for it
		})
		return errAnswerLost
	}
	err := swap(ctx)
	return cmp.Or(l.travel(ctx), err)
}
