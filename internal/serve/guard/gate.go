package guard

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/pb"
)

// ErrUnknownCaller is in the error of Admit for a caller that Authorize does not accept.
// Such a caller is told nothing else, not even who leads.
var ErrUnknownCaller = errors.New("this member does not accept the caller")

// Gate admits calls. All methods may be called concurrently.
type Gate struct {
	authorize access.Func
	audit     *slog.Logger
	auditing  chan struct{} // see maxAuditing
	accounts  accounts

	isInstance func(*x509.Certificate) bool // nil without a secret
	observe    func(access.Call)            // may be nil
}

// NewGate returns a gate. Without authorize, everybody may do everything. audit may be nil.
func NewGate(authorize access.Func, audit *slog.Logger) *Gate {
	if audit == nil {
		audit = slog.New(slog.DiscardHandler)
	}
	return &Gate{authorize: authorize, audit: audit, auditing: make(chan struct{}, maxAuditing)}
}

// ObserveCertificates tells observe of each call that has a certificate, also of a refused one.
// Call it before the gate is used.
func (g *Gate) ObserveCertificates(observe func(access.Call)) { g.observe = observe }

// AdmitsAll reports whether the gate has no Authorize.
func (g *Gate) AdmitsAll() bool { return g.authorize == nil }

// caller is who makes a call that was admitted.
type caller struct {
	gate     *Gate
	call     Call
	identity string // "" without Authorize, and for an instance

	mu     sync.Mutex
	latest *access.Rights // nil without Authorize
}

type callerKey struct{}

// callerOf fails for a context that does not come from Admit.
func callerOf(ctx context.Context) (*caller, error) {
	c, ok := ctx.Value(callerKey{}).(*caller)
	if !ok {
		return nil, refusal(pb.ErrorCode_PERMISSION_DENIED, errors.New("the call was not admitted"))
	}
	return c, nil
}

// NameOf tells admitted callers apart: by identity, by certificate, or else by host.
// It is "" if nothing does.
func NameOf(ctx context.Context) string {
	c, err := callerOf(ctx)
	if err != nil {
		return ""
	}
	host, _, _ := net.SplitHostPort(c.call.From) // "" for a socket of this machine
	return cmp.Or(c.name(), host)
}

// IdentityOf is an admitted caller's name in the policy, or "" if it has none.
func IdentityOf(ctx context.Context) string {
	if c, err := callerOf(ctx); err == nil {
		return c.identity
	}
	return ""
}

// Admit decides about a call. It returns the context to make it with, or a
// *client.ClientError around ErrPermissionDenied or ErrRateLimit.
func (g *Gate) Admit(ctx context.Context, call Call) (context.Context, error) {
	c, err := g.count(ctx, call)
	switch {
	case err != nil:
	case call.proxied.Unchecked && !g.AdmitsAll():
		err = c.refuse(deny(pb.ErrorCode_PERMISSION_DENIED, "the instance that passes this call on has no policy: give it that of the members"))
	case c.identity != "":
		err = c.refuse(c.check(c.latest))
	default:
		err = c.refuse(c.checkUnnamed())
	}
	if err != nil {
		return nil, err
	}
	return context.WithValue(ctx, callerKey{}, c), nil
}

// Count is Admit for a call that is not made, because its request could not be read. It
// checks no permission: the lock is not known.
func (g *Gate) Count(ctx context.Context, call Call) error {
	_, err := g.count(ctx, call)
	return err
}

// count finds out who calls, and counts the call against the limits of that identity.
func (g *Gate) count(ctx context.Context, call Call) (*caller, error) {
	c := &caller{gate: g, call: call}
	if g.observe != nil && call.Certificate != nil {
		g.observe(call.Call)
	}
	if g.AdmitsAll() || c.isInstance() {
		// Health and reflection claim nothing: a host's check of credentials often misses them.
		if !strings.HasPrefix(call.Method, "/grpc.") {
			connlimit.Of(ctx).Claim(func() (func(), bool) { return func() {}, true })
		}
		return c, nil
	}
	rights, denied := c.ask(ctx)
	if denied != nil {
		return nil, c.refuse(denied)
	}
	c.identity, c.latest = rights.Identity, rights
	return c, c.refuse(c.charge(ctx, rights.Limits))
}

// ask asks Authorize for the caller's rights.
func (c *caller) ask(ctx context.Context) (*access.Rights, *denial) {
	rights, err := c.gate.authorize(ctx, c.call.Call)
	if err == nil {
		err = rights.Validate()
	}
	if err == nil && c.identity != "" && rights.Identity != c.identity {
		err = fmt.Errorf("the identity has changed to %q during the call", rights.Identity)
	}
	if err == nil {
		return &rights, nil
	}
	told := ErrUnknownCaller
	if name := c.call.Name(); name != "" {
		told = fmt.Errorf("%w %s", told, input.Quoted(name))
	}
	return nil, &denial{why: err, told: refusal(pb.ErrorCode_PERMISSION_DENIED, fmt.Errorf("%w: its audit log says why", told))}
}

// check compares the call with the rights. Its refusal does not depend on the lock's state.
func (c *caller) check(rights *access.Rights) *denial {
	rule, ok := c.call.rule()
	allowed := func(verb access.Verb) bool { return rights.Allow(verb, c.call.Lock) }
	switch {
	case !ok:
		return deny(pb.ErrorCode_PERMISSION_DENIED, "the method %s has no rule", c.call.Method)
	case c.call.metrics && !rights.Administer && !seesAll(rights):
		return deny(pb.ErrorCode_PERMISSION_DENIED, "%q lacks the permission \"look\" for all locks", c.identity)
	case len(rule.verbs) == 0 || slices.ContainsFunc(rule.verbs, allowed):
		return c.checkJobForce(rights)
	case rule.verbs[0] == access.Administer:
		return deny(pb.ErrorCode_PERMISSION_DENIED, "%q lacks the permission \"administer\"", c.identity)
	}
	return deny(pb.ErrorCode_PERMISSION_DENIED, "%q lacks the permission %q for the lock %s",
		c.identity, rule.verbs[0], input.Quoted(c.call.Lock))
}

// charge counts the call, and its connection, against the limits of the identity.
func (c *caller) charge(ctx context.Context, limits access.Limits) *denial {
	accounts := &c.gate.accounts
	rule, _ := c.call.rule()
	if limits.Connections == 1 { // a Go client has two, and the one for renewals may take the place first
		limits.Connections = 2
	}
	most := limits.Connections
	if rule.kind == renewals || rule.kind == releases || rule.kind == cancels { // a client with the last connection needs a second one to keep and free its locks
		most += min(most, math.MaxInt64-most)
	}
	if !connlimit.Of(ctx).Claim(func() (func(), bool) { return accounts.connect(c.identity, most) }) {
		return deny(pb.ErrorCode_RATE_LIMITED, "%q has reached its limit of %d connections to this member", c.identity, limits.Connections)
	}
	if !c.call.counted && !accounts.call(c.identity, rule.kind, limits.CallsPerSecond) {
		return deny(pb.ErrorCode_RATE_LIMITED, "%q has reached its limit of %d calls per second at this member", c.identity, limits.CallsPerSecond)
	}
	return nil
}

// rights returns the rights as they are now, and an error if they no longer allow the call.
func (c *caller) rights(ctx context.Context) (*access.Rights, error) {
	rights, denied := c.refresh(ctx)
	return rights, c.refuse(denied)
}

// refresh asks for the rights again if they have changed.
func (c *caller) refresh(ctx context.Context) (*access.Rights, *denial) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !chans.IsClosed(c.latest.Changed) {
		return c.latest, nil
	}
	rights, denied := c.ask(ctx)
	if denied == nil {
		denied = c.check(rights)
	}
	if denied != nil {
		return nil, denied
	}
	if rights.Changed == c.latest.Changed {
		rights.Changed = nil // a fault of Authorize must not make the call spin
	}
	c.latest = rights
	return rights, nil
}

// Changed is Rights.Changed of the latest rights of an admitted call, or nil. If it is closed,
// the caller may no longer be accepted. It can wait for Authorize while the call runs.
func Changed(ctx context.Context) <-chan struct{} {
	c, err := callerOf(ctx)
	if err != nil || c.identity == "" {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.latest.Changed
}

// WhileAllowed returns a context for an admitted call that waits. The context ends when
// the caller loses the permission for the call, and its cause is the refusal. Call stop
// when the call is over.
func WhileAllowed(ctx context.Context) (_ context.Context, stop func()) {
	c, err := callerOf(ctx)
	if err == nil && c.identity == "" {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	if err != nil {
		cancel(err)
		return ctx, func() {}
	}
	var watching sync.WaitGroup
	watching.Go(func() { c.watch(ctx, cancel) })
	return ctx, func() {
		cancel(nil)
		watching.Wait()
	}
}

// RunWhileAllowed makes an admitted call with the context of WhileAllowed. If the loss of the
// permission has ended the call, it returns the refusal.
func RunWhileAllowed(ctx context.Context, call func(context.Context) error) error {
	if c, err := callerOf(ctx); err == nil && c.identity != "" {
		if _, err := c.rights(ctx); err != nil { // WhileAllowed would notice it only after the call has begun
			return err
		}
	}
	ctx, stop := WhileAllowed(ctx)
	defer stop()
	err := call(ctx)
	if why := context.Cause(ctx); err != nil && errors.Is(why, client.ErrPermissionDenied) {
		return withOutcomeOf(err, why)
	}
	return err
}

// watch calls end with the refusal if the caller loses its permission before ctx ends. Only
// then does it write to the audit log, which may hang.
func (c *caller) watch(ctx context.Context, end func(refusal error)) {
	if denied := c.awaitDenial(ctx); denied != nil && ctx.Err() == nil { // the end of ctx may have made Authorize fail
		end(denied.told)
		c.refused(denied.why)
	}
}

// awaitDenial returns when the rights no longer allow the call, or nil when ctx ends.
func (c *caller) awaitDenial(ctx context.Context) (denied *denial) {
	defer func() { // no handler of gRPC is above this goroutine
		if p := recover(); p != nil {
			denied = deny(pb.ErrorCode_PERMISSION_DENIED, "Authorize has panicked")
		}
	}()
	for {
		rights, denied := c.refresh(ctx)
		if denied != nil {
			return denied
		}
		select {
		case <-rights.Changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// denial is a refusal that is not in the audit log yet.
type denial struct {
	why  error // for the audit log
	told error // for the caller
}

func deny(code pb.ErrorCode, format string, args ...any) *denial {
	why := fmt.Errorf(format, args...)
	return &denial{why: why, told: refusal(code, why)}
}

// refuse writes a denial to the audit log, and returns the error for the caller. It returns nil for nil.
func (c *caller) refuse(denied *denial) error {
	if denied == nil {
		return nil
	}
	c.refused(denied.why)
	return denied.told
}

func refusal(code pb.ErrorCode, why error) *client.ClientError {
	err := fmt.Errorf("%w: %w", client.ErrorFromCode(code), why)
	return client.NewClientError("Authorize", err, code, failure.OutcomeNotProposed.Details())
}
