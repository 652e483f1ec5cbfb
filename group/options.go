package group

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/loglimit"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/grouprecord"
)

const defaultTTL = 10 * time.Second

// Option adjusts NewElection, Announce or Spread. Each ignores the options of the others, so one
// list can serve all three.
type Option func(*participant)

// WithID names this instance, for example by embed.Member.Name. The default is that name, or the host's
// for a remote client, with a random suffix that differs for each call that takes options.
// Two instances with one ID count
// as one, but still exclude each other.
func WithID(id string) Option { return func(p *participant) { p.self.ID = id } }

// WithMetadata tells others about this instance, such as its address. It may have 24 entries, with
// keys of 64 bytes and values of 256. No key may begin with "raftlock_".
func WithMetadata(metadata map[string]string) Option {
	return func(p *participant) { p.self.Metadata = maps.Clone(metadata) }
}

// WithTTL sets how long a dead instance still leads, is listed, and owns its items. The default is
// 10 s. See client.WithTTL.
func WithTTL(ttl time.Duration) Option { return func(p *participant) { p.ttl = ttl } }

// OnError has Announce and Spread call report for each failure that they go on from. item is ""
// unless it is about one item. report may be called concurrently, and holds up what has failed.
// The default logs up to ten warnings a minute, if the client has a logger.
func OnError(report func(item string, err error)) Option {
	return func(p *participant) { p.onError = report }
}

// WithPreference lets a preferred candidate take an election over. The leader resigns when one with
// a higher priority, from -1000 to 1000, has waited for that long. A vacancy goes to the highest at once.
//
// The leader must have this option, too. So give it to all candidates, with priority 0 for the others.
func WithPreference(priority int32, after time.Duration) Option {
	return func(p *participant) { p.preference = &preference{priority, after} }
}

// WithPlacement replaces Balance in Spread. Give all instances the same function.
func WithPlacement(place Placement) Option {
	return func(p *participant) { p.place, p.customPlace = place, true }
}

// WithSticky has Spread move as few items as possible. A free item goes to the least loaded
// instance at once. A running item moves only to even out the load, and only to an instance that
// has been in the group for delay. At rest, loads differ by at most one. A group in which nothing
// runs yet first waits 3 s for its instances, or delay if that is shorter.
//
// Choose a delay longer than a new instance runs beside the one that it replaces, such as a minute.
// A rollout may add or remove this option. It cannot be combined with WithPlacement.
func WithSticky(delay time.Duration) Option { return func(p *participant) { p.sticky = &delay } }

// WithCapacity has Spread run at most n items on this instance. Items for which no instance has
// room stay without an owner. It needs WithSticky, and n must be at least 1.
func WithCapacity(n int) Option { return func(p *participant) { p.capacity = &n } }

// WithItems has Spread take each list from the channel in place of the last one. A list that
// Spread would refuse is reported, and ignored. The last list stays if the channel is closed.
func WithItems(lists <-chan []string) Option { return func(p *participant) { p.lists = lists } }

// participant is one instance's part in a group.
type participant struct {
	client client.RaftLockClient
	clock  clock.Clock
	group  string
	self   grouprecord.Holder
	ttl    time.Duration

	onError     func(item string, err error)
	preference  *preference
	place       Placement
	customPlace bool
	sticky      *time.Duration
	capacity    *int
	lists       <-chan []string

	logs     *clientenv.Log // of Announce or Spread
	warnings loglimit.Limiter
}

func newParticipant(locks client.RaftLockClient, name string, opts []Option) (*participant, error) {
	host, _ := os.Hostname() // the suffix alone is enough
	p := &participant{client: locks, clock: clientenv.Clock(locks), group: name, ttl: defaultTTL, place: Balance}
	p.self.ID = input.Printable(cmp.Or(clientenv.Instance(locks), host), 64) + "-" + strings.ToLower(rand.Text()[:8])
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
	return []client.HoldOption{client.WithTTL(p.ttl), client.WithMetadata(h.Encode())}
}

func (p *participant) report(item string, err error) {
	if p.onError != nil {
		p.onError(item, err)
		return
	}
	p.warnings.Warn(p.logs.Logger(), p.clock.Now(), "group work failed", "group", p.group, "item", item, "error", err)
}

// isPermanent reports whether the same call would fail in the same way again.
func isPermanent(err error) bool {
	return errors.Is(err, client.ErrInvalidArgument) || errors.Is(err, client.ErrInvalidTTL) ||
		errors.Is(err, client.ErrPermissionDenied) || errors.Is(err, client.ErrClientClosed) || errors.Is(err, client.ErrClusterReplaced)
}
