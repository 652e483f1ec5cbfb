package fence

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/raftlock/raftlock/internal/base/grantinfo"
)

// A Guard records the highest fencing token that it has seen for each resource, and rejects lower
// ones. A resource is identified by any string, such as the name of a row, file or device.
//
// The zero Guard is ready to use, and must not be copied after first use. A Guard is safe for
// concurrent use.
type Guard struct {
	mu struct {
		sync.Mutex
		marks map[string]*mark
	}
}

// mark is what a guard knows of one resource.
type mark struct {
	greatest int64         // 0: nothing was seen, or it was forgotten
	users    int           // calls of Do that wait or act; while there are any, the mark stays in the map
	turn     chan struct{} // has room for one value, which is there while somebody acts; never closed
}

// Check records token for resource, without blocking. It returns [ErrStale] if a higher token was
// already recorded, and [ErrInvalidToken] if token is less than 1.
//
// A newer holder may act right after Check returns, so use [Guard.Do] to protect an operation. Use
// Check to load a stored token at startup, or to reject a request early, before reading a large
// body.
func (g *Guard) Check(resource string, token int64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, err := g.see(resource, token, token)
	return err
}

// Admit is like Check, for shared locks and semaphores. Their holders have different tokens, so
// Check would reject all but the newest. Pass the holder's token and its floor (Lock.Floor), which
// is the lowest token that was still valid. Admit records the highest floor, and returns [ErrStale]
// for a token below it. It returns [ErrInvalidToken] unless floor is between 1 and token. It does
// not block.
//
// An exclusive holder's floor equals its token, so a writer may use Check or Do on the same
// resource.
//
// Admit cannot reject a holder whose share has ended while an older share is still held. If that
// matters, use one lock for each permit.
func (g *Guard) Admit(resource string, token, floor int64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, err := g.see(resource, token, floor)
	return err
}

// Do calls act and returns its error, unless resource has seen a higher token. In that case it
// returns [ErrStale] without calling act. It returns [ErrInvalidToken] if token is less than 1.
//
// Actions on one resource run one at a time. Do waits for earlier actions, and then checks the
// token again, in case a higher one has arrived. If ctx is done during this wait, Do returns the
// context's error without calling act. Do does not interrupt a running action, and an action that
// hangs blocks newer holders, so act should honor ctx or have its own timeout.
//
// Also use Do for reads on which a later write depends. The token stays recorded even if act fails
// or panics. act must not call Do for the same resource, because that would deadlock.
//
// Under the context of an item of group.Spread, Do refuses the group's name. Pass group.ItemLock.
func (g *Guard) Do(ctx context.Context, resource string, token int64, act func() error) error {
	if err := refuseGroup(resource, grantinfo.Of(ctx, token)); err != nil {
		return err
	}
	m, err := g.enter(resource, token)
	if err != nil {
		return err
	}
	defer g.leave(resource, m)
	select {
	case m.turn <- struct{}{}:
		defer func() { <-m.turn }()
	case <-ctx.Done():
	}
	if err := ctx.Err(); err != nil { // also when both were ready
		return fmt.Errorf("fence: wait for access to resource %q: %w", resource, err)
	}
	if err := g.Check(resource, token); err != nil {
		return err
	}
	return act()
}

// Forget deletes the recorded token of resource, so that the next token is accepted, even a stale
// one. Use it when a resource is permanently deleted, or after a caller has sent a bogus high
// token. Forget does not wait for running actions.
func (g *Guard) Forget(resource string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m := g.mu.marks[resource]; m != nil {
		m.greatest = 0
		g.drop(resource, m)
	}
}

// Len returns the number of resources that the guard is tracking.
func (g *Guard) Len() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.mu.marks)
}

// enter notes a token before its turn has come, so that smaller ones that wait
// need not act any more, and keeps the mark from being dropped.
func (g *Guard) enter(resource string, token int64) (*mark, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	m, err := g.see(resource, token, token)
	if err != nil {
		return nil, err
	}
	m.users++
	return m, nil
}

func (g *Guard) leave(resource string, m *mark) {
	g.mu.Lock()
	defer g.mu.Unlock()
	m.users--
	g.drop(resource, m)
}

// see compares a token with the greatest floor, and notes its own floor. The caller
// holds mu.
func (g *Guard) see(resource string, token, floor int64) (*mark, error) {
	if token < 1 {
		return nil, invalidToken(fmt.Sprint(token))
	}
	if floor < 1 || floor > token {
		return nil, fmt.Errorf("%w: the floor is %d, want an integer from 1 to the token, %d", ErrInvalidToken, floor, token)
	}
	m := g.mu.marks[resource]
	if m == nil {
		m = &mark{turn: make(chan struct{}, 1)}
		if g.mu.marks == nil {
			g.mu.marks = map[string]*mark{}
		}
		g.mu.marks[strings.Clone(resource)] = m // a server may reuse the bytes of its request
	}
	if token < m.greatest {
		return nil, &StaleError{Resource: strings.Clone(resource), Token: token, Greatest: m.greatest}
	}
	m.greatest = max(m.greatest, floor)
	return m, nil
}

// drop takes a mark out of the map when it says nothing and nobody uses it: two
// marks of one resource would be two turns. The caller holds mu.
func (g *Guard) drop(resource string, m *mark) {
	if m.greatest == 0 && m.users == 0 {
		delete(g.mu.marks, resource)
	}
}
