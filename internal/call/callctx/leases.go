package callctx

import (
	"sync"

	"google.golang.org/grpc"
)

// Leases lets testcluster end the leases of its cluster's holders, whatever their clients. A token names
// one grant of the whole cluster. Outside of tests, a client has none. The zero value is ready, and its
// methods may be called concurrently.
type Leases struct {
	// EmptyDialOption makes it a grpc.DialOption. That is how client.Dial gets it from a test's configuration.
	grpc.EmptyDialOption

	mu      sync.Mutex
	held    map[int64]func()
	expired map[int64]bool
}

// LeasesIn returns the Leases among the options, or nil.
func LeasesIn(options []grpc.DialOption) *Leases {
	for _, option := range options {
		if l, ok := option.(*Leases); ok {
			return l
		}
	}
	return nil
}

// Add notes how a lease is ended, until Remove. If Expire has come first, because the grant was
// still on its way to the holder, Add calls expire.
func (l *Leases) Add(token int64, expire func()) {
	l.mu.Lock()
	isExpired := l.expired[token]
	if l.held == nil {
		l.held = map[int64]func(){}
	}
	l.held[token] = expire
	l.mu.Unlock()
	if isExpired {
		expire()
	}
}

// Remove undoes Add. It may be called again.
func (l *Leases) Remove(token int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.held, token)
}

// Expire ends the lease of a grant. It returns when the holder's contexts have ended.
func (l *Leases) Expire(token int64) {
	l.mu.Lock()
	expire := l.held[token]
	if l.expired == nil {
		l.expired = map[int64]bool{}
	}
	l.expired[token] = true
	l.mu.Unlock()
	if expire != nil {
		expire()
	}
}
