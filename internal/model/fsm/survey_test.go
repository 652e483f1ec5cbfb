package fsm

import "testing"

func TestTooManyHeldLocksAreNotListed(t *testing.T) {
	var held HeldLocks
	if _, ok := held.At(0); ok {
		t.Error("the zero value has a list")
	}
	held.Reset(7)
	for n := range maxHeldLocks + 2 {
		held.Add("lock")
		if ids, ok := held.At(7); ok != (n < maxHeldLocks) || ok && len(ids) != n+1 {
			t.Fatalf("of %d locks, it lists %d: %v", n+1, len(ids), ok)
		}
	}
}
