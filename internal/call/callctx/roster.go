package callctx

import (
	"maps"
	"sync"
	"time"
)

// roster lists what is under way, for those who wait for its end. The zero value is ready, and its methods
// may be called concurrently.
type roster[K comparable] struct {
	mu      sync.Mutex
	open    map[K]struct{}
	changed chan struct{} // nil unless somebody waits; closed by the next removal
}

func (r *roster[K]) add(key K) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open == nil {
		r.open = map[K]struct{}{}
	}
	r.open[key] = struct{}{}
}

// remove reports whether the key was listed.
func (r *roster[K]) remove(key K) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, isOpen := r.open[key]
	delete(r.open, key)
	if r.changed != nil {
		close(r.changed)
		r.changed = nil
	}
	return isOpen
}

func (r *roster[K]) snapshot() map[K]struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.open)
}

// watch returns what is closed by the next removal, or nil if the key is not listed.
func (r *roster[K]) watch(key K) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, isOpen := r.open[key]; !isOpen {
		return nil
	}
	if r.changed == nil {
		r.changed = make(chan struct{})
	}
	return r.changed
}

// await returns when each key is removed or past its limit, which may change meanwhile, or when ended is closed.
// It deletes the removed ones from keys.
func (r *roster[K]) await(keys map[K]struct{}, ended <-chan struct{}, limit func(K) time.Time) {
	for hasWaited := true; hasWaited; {
		hasWaited = false
		for key := range keys {
			changed := r.watch(key)
			for ; changed != nil && time.Now().Before(limit(key)); changed = r.watch(key) {
				hasWaited = true
				select {
				case <-changed:
				case <-time.After(time.Until(limit(key))):
				case <-ended:
					return
				}
			}
			if changed == nil {
				delete(keys, key)
			}
		}
	}
}
