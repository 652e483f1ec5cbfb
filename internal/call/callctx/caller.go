package callctx

import (
	"context"
	"errors"
)

// View is the part of the lock table that a remote caller may list. The zero value is all.
type View struct {
	// Identity is who lists. It gets only a part of the member's places for listings and
	// watches. "" may take all.
	Identity string
	// Lock reports whether the caller may see a lock. nil means every lock.
	Lock func(id string) bool
	// Owner is the caller's name for an owner. Filters compare with it. nil keeps the name.
	Owner func(owner string) string
	// Client reports whether GetLockInfo lists a holder or a waiter. nil means each of them.
	Client func(name string) bool
}

// Shows reports whether the caller may see a lock.
func (v View) Shows(id string) bool { return v.Lock == nil || v.Lock(id) }

// Quota bounds what the identity of a remote caller may have in the lock table. Zero is
// no limit.
type Quota struct{ Locks, Waiters, Bytes int64 }

// ErrTableFull is part of a refusal that is not due to the caller's Quota, whatever its limit's value.
var ErrTableFull = errors.New("the lock table is full")

type (
	viewKey  struct{}
	quotaKey struct{}
)

// WithView limits the listings that are made with the context.
func WithView(ctx context.Context, view View) context.Context {
	return context.WithValue(ctx, viewKey{}, view)
}

// ViewOf returns what WithView has set.
func ViewOf(ctx context.Context) View {
	view, _ := ctx.Value(viewKey{}).(View)
	return view
}

// WithQuota limits the grants and waits that are made with the context.
func WithQuota(ctx context.Context, quota Quota) context.Context {
	return context.WithValue(ctx, quotaKey{}, quota)
}

// QuotaOf returns what WithQuota has set.
func QuotaOf(ctx context.Context) Quota {
	quota, _ := ctx.Value(quotaKey{}).(Quota)
	return quota
}

// Origin is who makes a remote call, for the log.
type Origin struct{ Name, Address string }

type (
	originKey struct{}
	remoteKey struct{}
)

// WithRemote marks the calls that a server makes for remote callers. These can go to another
// member, and remember their grants themselves.
func WithRemote(ctx context.Context) context.Context {
	return context.WithValue(ctx, remoteKey{}, true)
}

// IsRemote reports whether the context comes from WithRemote.
func IsRemote(ctx context.Context) bool { return ctx.Value(remoteKey{}) != nil }

// WithOrigin names the caller of the calls that are made with the context.
func WithOrigin(ctx context.Context, origin Origin) context.Context {
	return context.WithValue(ctx, originKey{}, origin)
}

// OriginOf returns what WithOrigin has set. Without it, the caller is in this process.
func OriginOf(ctx context.Context) Origin {
	if origin, ok := ctx.Value(originKey{}).(Origin); ok {
		return origin
	}
	return Origin{Name: "the host program", Address: "this process"}
}

type askerKey struct{}

// WithAsker passes on the asker of a call that another client has made. See package withdrawal.
func WithAsker(ctx context.Context, asker uint64) context.Context {
	if asker == 0 {
		return ctx
	}
	return context.WithValue(ctx, askerKey{}, asker)
}

// AskerOf returns what WithAsker has set, or 0.
func AskerOf(ctx context.Context) uint64 {
	asker, _ := ctx.Value(askerKey{}).(uint64)
	return asker
}

type relayKey struct{}

// WithRelay marks the calls of a client that passes them on, and withdraws them itself.
func WithRelay(ctx context.Context) context.Context { return context.WithValue(ctx, relayKey{}, true) }

// IsRelayed reports whether the context comes from WithRelay.
func IsRelayed(ctx context.Context) bool { return ctx.Value(relayKey{}) != nil }
