package instance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/join/operator"
	"github.com/raftlock/raftlock/internal/join/protocol"
)

func TestOperatorSaysOnceWhyItWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var told []error
		o := operatorAt(newSite(t, "a").start("a"))
		o.Waits = func(why error) { told = append(told, why) }
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if err := o.Init(ctx, protocol.InitRequest{}); err == nil || len(told) != 1 || !strings.Contains(told[0].Error(), "--expect 1") {
			t.Errorf("it has said %v, and ended with %v", told, err)
		}
	})
}

func TestCommandsPassAFrozenAddressOfTheirName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "b")
		s.start("b")
		s.freeze("a")
		o := s.operator("a", "b")
		s.check(o.Init(s.within(5*time.Second), protocol.InitRequest{Expect: 1}))
		if current, err := o.Backup(s.within(5*time.Second), io.Discard); err != nil || !current {
			t.Errorf("the backup is current: %t, %v", current, err)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		w := newWreck(t)
		w.freeze("0")
		w.network.Isolate("b:1")
		w.network.Isolate("c:1")
		_, err := w.operator("0", "b", "c", "e").Recover(w.within(20*time.Second), w.req)
		w.check(err)
		w.wantLock()
	})
}

func TestInitRefusesIfAnyEndpointHasACluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		old := s.found("b")[0]
		s.list("a")
		s.network.Cut("b:1", "a:1")
		fresh := s.start("a")
		err := s.operator("a", "b").Init(s.within(time.Minute), protocol.InitRequest{Expect: 1})
		if !errors.Is(err, operator.ErrServes) || fresh.ClusterID() != "" {
			t.Errorf("beside the cluster %s, there is %q: %v", old.ClusterID(), fresh.ClusterID(), err)
		}
	})
}

func bridged(cfg *Config) { cfg.Address = "172.17.0.2:1" }

func TestInitNamesInstancesWithOneAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "a", "b", "c")
		all := []*Instance{s.start("a", bridged), s.start("b", bridged), s.start("c", bridged)}
		err := s.operator("a", "b", "c").Init(s.within(10*time.Second), protocol.InitRequest{})
		if !strings.Contains(fmt.Sprint(err), "both advertise the address 172.17.0.2:1") {
			t.Errorf("it ends with %v", err)
		}
		if slices.ContainsFunc(all, func(in *Instance) bool { return in.currentState().KnowsCluster }) {
			t.Error("it has founded a cluster that cannot grow")
		}
	})
}
