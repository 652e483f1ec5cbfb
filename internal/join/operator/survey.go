package operator

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// stragglerLimit is how long the other addresses may take after the first has answered.
// The slowest answer of a healthy instance is a status that waits for a silent voter.
const stragglerLimit = 3 * time.Second

var errSilent = errors.New("it does not answer in time")

// Target is one address of an endpoint. A certificate must fit the endpoint.
type Target struct{ Endpoint, Address string }

// Reply is what has come of asking one target.
type Reply[T any] struct {
	Target
	Answer T
	Err    error
}

// Survey asks each address of each endpoint at the same time.
type Survey[T any] struct {
	Endpoints []string
	// Lookup finds the addresses of a host. Nil leaves names to Ask.
	Lookup func(ctx context.Context, host string) ([]string, error)
	// Ask must return when its context ends.
	Ask func(context.Context, Target) (T, error)
	// Enough, unless it is nil, reports whether an answer makes the others needless.
	Enough func(T) bool
}

// Run returns the answers and the failures, each in the order of the endpoints. Without any
// answer, it waits as long as Ask does.
func (s Survey[T]) Run(ctx context.Context) (answered, failed []Reply[T]) {
	asking, stop := context.WithCancel(ctx)
	defer stop()
	var first sync.Once
	var stragglers *time.Timer
	ask := func(t Target) Reply[T] {
		answer, err := s.Ask(asking, t)
		switch {
		case err != nil && asking.Err() != nil && ctx.Err() == nil:
			err = errSilent
		case err != nil:
		case s.Enough != nil && s.Enough(answer):
			stop()
		default:
			first.Do(func() { stragglers = time.AfterFunc(share(ctx, stragglerLimit), stop) })
		}
		return Reply[T]{t, answer, err}
	}
	replies := inParallel(s.Endpoints, func(endpoint string) []Reply[T] { return inParallel(s.targets(asking, endpoint), ask) })
	if stragglers != nil {
		stragglers.Stop()
	}
	for _, r := range slices.Concat(replies...) {
		if r.Err == nil {
			answered = append(answered, r)
		} else {
			failed = append(failed, r)
		}
	}
	return answered, failed
}

// targets keeps a name that has no two addresses. Its dial then says what is wrong, or a proxy knows it.
func (s Survey[T]) targets(ctx context.Context, endpoint string) (targets []Target) {
	host, port, _ := net.SplitHostPort(endpoint)
	var ips []string
	if _, err := netip.ParseAddr(host); err != nil && s.Lookup != nil {
		ips, _ = s.Lookup(ctx, host)
	}
	if len(ips) < 2 {
		return []Target{{endpoint, endpoint}}
	}
	for _, ip := range ips {
		targets = append(targets, Target{endpoint, net.JoinHostPort(ip, port)})
	}
	slices.SortFunc(targets, func(a, b Target) int { return cmp.Compare(a.Address, b.Address) })
	return targets
}

// share shortens a wait, so that most of a short timeout is left for the command's work.
func share(ctx context.Context, wait time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(wait, time.Until(deadline)/3)
	}
	return wait
}

func inParallel[In, Out any](inputs []In, work func(In) Out) []Out {
	results := make([]Out, len(inputs))
	var all sync.WaitGroup
	for i, input := range inputs {
		all.Go(func() { results[i] = work(input) })
	}
	all.Wait()
	return results
}
