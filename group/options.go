package group

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/loglimit"
	"github.com/raftlock/raftlock/internal/base/owned"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/grouprecord"
)

const defaultTTL = 10 * time.Second

// Option configures [NewElection], [Announce] or [Spread]. Each ignores the options that do not
// apply to it, so you can pass the same options to all three.
type Option func(*participant)

// WithID sets this instance's ID in the group, for example to embed.Member.Name. The default is the
// member's name, or the host name for a remote client, plus a random suffix. Each call of
// NewElection, Announce or Spread gets a different suffix. Two instances with the same ID are
// listed as one, but still exclude each other.
func WithID(id string) Option {
	id = strings.Clone(id)
	return func(p *participant) { p.self.ID = id }
}

// WithMetadata publishes information about this instance, such as its address. It allows up to 24
// entries, with keys of up to 64 bytes and values of up to 256 bytes. Keys must not begin with
// "raftlock_".
func WithMetadata(metadata map[string]string) Option {
	metadata = owned.Map(metadata)
	return func(p *participant) { p.self.Metadata = metadata }
}

// WithTTL sets how long a crashed instance keeps its leadership, its items and its entry in the
// group. The default is 10 s. An election follows the cluster's Limits.LeaderTTL, and the others
// a lower Limits.DefaultTTL. See [client.WithTTL]. If the process of an embedded instance restarts in
// its place, all of these end at once, as [client.Lead] describes.
func WithTTL(ttl time.Duration) Option { return func(p *participant) { p.ttl = client.WithTTL(ttl) } }

// OnError sets a function that [Announce] and [Spread] call for each failure that does not make
// them return, and [Election.Run] for each such error of its function.
// item is empty if the failure does not concern one item. report may be called
// concurrently, and the failed operation is not retried until it returns. By default, up to ten
// warnings a minute are logged.
func OnError(report func(item string, err error)) Option {
	return func(p *participant) { p.onError = report }
}

// WithPreference sets a candidate's priority in an election, from -1000 to 1000. The leader resigns
// once a candidate with a higher priority has waited for the duration after. If there is no leader,
// the candidate with the highest priority wins immediately. A preferred candidate takes the
// leadership over even after it has resigned.
//
// After an error of its function, a candidate has the lowest priority for 2 min, so that it leaves a healthy
// leader alone. That time doubles with each further error, up to 10 min.
//
// Only a leader with this option resigns, so pass it to all candidates. Use priority 0 for those
// that are not preferred.
func WithPreference(priority int32, after time.Duration) Option {
	return func(p *participant) { p.preference = &preference{priority, after} }
}

// WithPlacement sets the function that assigns the items of [Spread] to instances. The default is
// [Balance]. All instances must use the same function.
func WithPlacement(place Placement) Option {
	return func(p *participant) { p.place, p.customPlace = place, true }
}

// WithSticky makes [Spread] move as few items as possible. An item without an owner goes to the
// least loaded instance immediately. A running item moves only to balance the load, and only to an
// instance that has been in the group for at least delay. In a steady state, loads differ by at
// most one item. At a cold start, the group first waits for instances to join, for 3 s or delay,
// whichever is shorter. And while no instance has been up for delay, a later one gets its share at
// once, unless an instance has already left.
//
// Choose a delay, such as a minute, that exceeds both the overlap of an old instance and its
// replacement in a rollout, and the lifetime of a process in a crash loop. These rules also apply:
//
//   - Ties between instances are broken by the group's name, so many small groups use all instances.
//   - If a process ends before delay is over, its items go to instances that have been up longer,
//     until those have twice their even share. So an instance in a crash loop does not keep getting
//     them back. Its first restarts look like ordinary ones, so it can get items once more, and those
//     then wait for a second TTL. After a quick rollback, the replacement likewise waits for its delay.
//   - A process that returns from a freeze or a network partition gets its share back at once.
//   - Adding an item does not interrupt a running one.
//   - If the first list of items arrives after a cold start, but within delay, the wait for
//     instances starts then.
//
// A rollout may add or remove this option. All items stay assigned, but they move more often during
// that rollout. Upgrade raftlock first if the running version lacks the option. It cannot be combined
// with [WithPlacement].
func WithSticky(delay time.Duration) Option { return func(p *participant) { p.sticky = &delay } }

// WithCapacity limits [Spread] to n items on this instance. If all instances are full, the
// remaining items have no owner. It requires [WithSticky], and n must be at least 1.
func WithCapacity(n int) Option { return func(p *participant) { p.capacity = &n } }

// WithItems lets you change the items while [Spread] runs. Each list received from the channel
// replaces the previous one. An invalid list is reported to [OnError] and ignored. If the channel
// is closed, the last list stays in effect. Sending a list hands it over, so send a new slice each time.
//
// When one instance gets a new list, the group expects the others to follow. Until they have, or for
// 15 s at most, an instance with the new list takes unowned items only up to twice its even share. So
// some new items may wait until half of the instances have the list. With [WithSticky], no running
// item moves meanwhile, and an item that one instance has removed does not start on the others.
//
// Lists that keep changing may never be equal. When they have differed for a minute, WithSticky balances
// only the items that have run for 90 s. It evens those out within two minutes after an instance has
// left, or has been up for the delay. At other times, it moves them only if two loads differ by about
// twice the square root of the lower one, plus two.
//
// If the lists differ for an hour, an instance logs that two groups seem to share one name.
func WithItems(lists <-chan []string) Option { return func(p *participant) { p.lists = lists } }

// participant is one instance's part in a group.
type participant struct {
	client client.RaftLockClient
	clock  clock.Clock
	group  string
	self   grouprecord.Holder
	ttl    client.HoldOption

	onError     func(item string, err error)
	preference  *preference
	place       Placement
	customPlace bool
	sticky      *time.Duration
	capacity    *int
	lists       <-chan []string

	terms    atomic.Pointer[callctx.LeaderTerms] // of the client that the announcements reach
	logs     *clientenv.Log                      // of Announce or Spread
	warnings loglimit.Limiter
}

func newParticipant(locks client.RaftLockClient, name string, opts []Option) (*participant, error) {
	host, _ := os.Hostname() // the suffix alone is enough
	p := &participant{client: locks, clock: clientenv.Clock(locks), group: strings.Clone(name), ttl: client.WithDefaultTTL(defaultTTL), place: Balance}
	p.self.ID = input.Printable(cmp.Or(clientenv.Instance(locks), host), 64) + "-" + strings.ToLower(rand.Text()[:8])
	p.terms.Store(new(clientenv.LeaderTerms(locks)))
	for _, opt := range opts {
		opt(p)
	}
	return p, errors.Join(checkName(locks, name), p.checkOptions())
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("group: %w: %s", client.ErrInvalidArgument, fmt.Sprintf(format, args...))
}

func checkName(locks client.RaftLockClient, name string) error {
	switch fault := input.ID("name", name); {
	case locks == nil:
		return invalid("the client is nil")
	case fault != nil:
		return invalid("%s", fault.Why)
	case !grouprecord.IsName(name):
		return invalid(`the name %q must have at most %d bytes, no * or ?, and no ":group" before a colon or at its end`, name, grouprecord.MaxName)
	}
	return nil
}

func (p *participant) checkOptions() error {
	for key := range p.self.Metadata {
		if strings.HasPrefix(key, grouprecord.KeyPrefix) {
			return invalid("WithMetadata: the key %.64q is reserved", key)
		}
	}
	switch fault := input.ID("the ID", p.self.ID); {
	case fault != nil:
		return invalid("WithID: %s", fault.Why)
	case len(p.self.Metadata) > grouprecord.MaxEntries:
		return invalid("WithMetadata: %d entries exceed the limit of %d", len(p.self.Metadata), grouprecord.MaxEntries)
	case p.place == nil:
		return invalid("WithPlacement: the function is nil")
	case p.sticky != nil && *p.sticky < 0:
		return invalid("WithSticky: the delay is negative")
	case p.sticky != nil && p.customPlace:
		return invalid("WithSticky and WithPlacement both decide where items run: use only one")
	case p.capacity != nil && p.sticky == nil:
		return invalid("WithCapacity needs WithSticky")
	case p.capacity != nil && *p.capacity < 1:
		return invalid("WithCapacity: the capacity is %d, must be at least 1", *p.capacity)
	case p.preference != nil && p.preference.after < 0:
		return invalid("WithPreference: the duration is negative")
	}
	return nil
}

// holdAs returns the options of a lock that shows h.
func (p *participant) holdAs(h grouprecord.Holder) []client.HoldOption {
	return []client.HoldOption{p.ttl, client.WithMetadata(h.Encode())}
}

// holdWhileAlive is holdAs for the lock of an instance or an item. Like a leader's, it is released by the
// next process in this one's place.
func (p *participant) holdWhileAlive(h grouprecord.Holder) []client.HoldOption {
	opts := p.holdAs(h)
	if life := p.terms.Load().Life; life != "" {
		opts = append(opts, client.WithClientID(clientenv.MortalID(p.client, client.NewClientID(""), life)))
	}
	return opts
}

func (p *participant) report(item string, err error) {
	if p.onError != nil {
		p.onError(item, err)
		return
	}
	const message = "group work failed"
	isOutage := item == "" && (errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrLeaderUnavailable) || errors.Is(err, client.ErrTimeout))
	if isOutage {
		p.logs.WarnOfOutage(context.Background(), message, "group", p.group, "item", item, "error", err)
		return
	}
	p.warnings.Warn(p.logs.Logger(), p.clock.Now(), message, "group", p.group, "item", item, "error", err)
}

// isPermanent reports whether the same call would fail in the same way again.
func isPermanent(err error) bool {
	return errors.Is(err, client.ErrInvalidArgument) || errors.Is(err, client.ErrInvalidTTL) ||
		errors.Is(err, client.ErrPermissionDenied) || errors.Is(err, client.ErrClientClosed) || errors.Is(err, client.ErrClusterReplaced)
}
