package embed

import (
	"strings"
	"testing"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/arbitertest"
)

type (
	opaque     struct{ arbiter.Store }
	passesOn   struct{ arbiter.PrimaryStore }
	unwrapping struct{ arbiter.Store }
	nested     struct {
		arbiter.Store
		inner *opaque
	}
)

func (u unwrapping) Unwrap() arbiter.Store { return u.Store }

func TestWrapperThatHidesFailoversIsRefused(t *testing.T) {
	lease, own := arbiter.Kubernetes("billing"), new(arbitertest.Memory)
	cycle := &nested{Store: own}
	cycle.inner = &opaque{cycle}
	for name, c := range map[string]struct {
		store   arbiter.Store
		refused bool
	}{
		"embedded":                  {opaque{lease}, true},
		"pointer":                   {&opaque{lease}, true},
		"inside a good wrapper":     {unwrapping{opaque{lease}}, true},
		"two wrappers":              {opaque{&opaque{lease}}, true},
		"around a good wrapper":     {opaque{unwrapping{lease}}, true},
		"a wrapper's own type":      {nested{inner: &opaque{lease}}, true},
		"one that contains itself":  {cycle, false},
		"with Unwrap":               {unwrapping{unwrapping{lease}}, false},
		"passes LoadFromPrimary on": {passesOn{lease.(arbiter.PrimaryStore)}, false},
		"a store of the user's own": {own, false},
		"a wrapper around such":     {opaque{own}, false},
	} {
		_, err := Open(Config{Arbiter: c.store, Voters: -1})
		if refused := strings.Contains(err.Error(), "add the method Unwrap"); refused != c.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRefusedWrapperIsNotAskedForASecret(t *testing.T) {
	_, err := Open(Config{Arbiter: opaque{arbiter.Kubernetes("billing")}})
	if err == nil || strings.Contains(err.Error(), "Secret") {
		t.Error(err)
	}
}

func TestWrapperKeepsTheDescriptionOfItsStore(t *testing.T) {
	cfg := Config{Arbiter: unwrapping{newDatabase(t)}}
	if !cfg.needsGeneratedSecret() || !cfg.hasLocalArbiter() {
		t.Error("the wrapper hides that its store keeps secrets, or that it is local")
	}
	if _, err := Open(Config{Arbiter: unwrapping{arbiter.Kubernetes("Bad Name")}}); err == nil || !strings.Contains(err.Error(), "invalid name") {
		t.Errorf("a wrapped store with a bad name: %v", err)
	}
}
