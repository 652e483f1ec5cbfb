package inflight

import "sync"

// Keyed has a value for each key that has calls under way. The zero value is ready.
type Keyed[K comparable, V any] struct {
	mu     sync.Mutex
	values map[K]V
	calls  map[K]int
}

// Enter counts a call in until leave is called. The first call of a key makes its value.
func (k *Keyed[K, V]) Enter(key K, create func() V) (_ V, leave func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.calls == nil {
		k.values, k.calls = map[K]V{}, map[K]int{}
	}
	if k.calls[key]++; k.calls[key] == 1 {
		k.values[key] = create()
	}
	return k.values[key], func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		if k.calls[key]--; k.calls[key] == 0 {
			delete(k.calls, key)
			delete(k.values, key)
		}
	}
}
