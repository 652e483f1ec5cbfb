package instance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/join/liverecovery"
	"github.com/raftlock/raftlock/internal/join/protocol"
	"github.com/raftlock/raftlock/internal/join/workcopy"
)

// wreck is a cluster with a lock, of which one voter and two clients are left.
type wreck struct {
	*site
	left, lost []*Instance // the voter is first
	req        protocol.RecoverRequest
	token      int64
}

func newWreck(t *testing.T) *wreck {
	w := &wreck{site: newSite(t)}
	voters := w.found("a", "b", "c")
	w.list("a", "b", "c", "d", "e")
	w.left, w.lost, w.req.Gone = []*Instance{voters[0], w.start("d"), w.start("e")}, voters[1:], []string{"b:1", "c:1"}
	got, err := voters[0].Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "kept", ClientID: "holder", TTL: time.Hour})
	w.check(err)
	w.token = got.Lock.Version
	time.Sleep(2 * time.Second)
	w.check(errors.Join(voters[1].Close(), voters[2].Close()))
	time.Sleep(4 * time.Second)
	return w
}

// begin takes the first steps of an attempt that chooses the voter.
func (w *wreck) begin(kinds ...string) liverecovery.Plan {
	plan, err := liverecovery.Decide(w.left[1].findSurvivors(), w.req.Gone, false)
	w.check(err)
	choice := liverecovery.Choice{Instance: plan.Survivors[0].Report.ID, Label: "a@1"}
	for _, kind := range kinds {
		w.check(w.left[1].stepAll(plan.Survivors, protocol.RecoveryStep{Kind: kind, Attempt: startup.RandomID(), Choice: choice}))
	}
	return plan
}

func (w *wreck) restart(old *Instance) *Instance {
	w.check(old.Close())
	in, err := w.open(old.cfg.Host, old.cfg.Disk.(*memoryDisk))
	w.check(err)
	return in
}

func (w *wreck) recover() error {
	ctx, cancel := context.WithTimeout(w.tb.Context(), time.Minute)
	defer cancel()
	_, err := operatorAt(w.left[2]).Recover(ctx, w.req)
	return err
}

func (w *wreck) wantLock() {
	time.Sleep(5 * time.Second)
	for _, in := range w.left {
		info, err := in.Client().GetLockInfo(w.tb.Context(), &client.GetLockInfoRequest{LockID: "kept"})
		if err != nil || info.Version != w.token || in.currentState().Recovery.Stopped {
			w.tb.Errorf("%s: %+v, %v", in.Name(), info, err)
		}
	}
}

func TestRepeatTakesAnInterruptedRecoveryOver(t *testing.T) {
	for _, steps := range [][]string{{protocol.StepPromise}, {protocol.StepPromise, protocol.StepChoose}} {
		synctest.Test(t, func(t *testing.T) {
			w := newWreck(t)
			first := w.begin(steps...)
			if w.left[0] = w.restart(w.left[0]); w.left[0].Node() != nil {
				t.Error("a restart has forgotten the promise")
			}
			time.Sleep(2 * time.Second)
			w.begin(protocol.StepPromise)
			for _, kind := range []string{protocol.StepChoose, protocol.StepInstall} {
				if w.left[1].stepAll(slices.Clone(first.Survivors[:1]), protocol.RecoveryStep{Kind: kind, Cluster: first.Cluster}) == nil {
					t.Errorf("the first attempt can still %s", kind)
				}
			}
			w.check(w.recover())
			w.wantLock()
		})
	}
}

func TestSecondRecoveryRespectsTheFirstOnesChoice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWreck(t)
		w.begin(protocol.StepPromise, protocol.StepChoose)
		w.network.Isolate("a:1")
		w.req.Gone, w.req.Empty = append(w.req.Gone, "a:1"), true
		if err := w.recover(); !strings.Contains(fmt.Sprint(err), "--gone a@1") {
			t.Fatalf("a second cluster beside the chosen instance: %v", err)
		}
		w.req.Gone = append(w.req.Gone, "a@1")
		w.check(w.recover())
	})
}

func TestReturningMajorityEndsAnInterruptedRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWreck(t)
		node := w.left[0].message().From.Node
		w.req.DryRun = true
		if w.check(w.recover()); w.left[0].Node() == nil {
			t.Error("a dry run has stopped the node")
		}
		w.begin(protocol.StepPromise)
		for _, old := range w.lost {
			w.restart(old)
		}
		if w.wantLock(); w.left[0].message().From.Node != node {
			t.Error("the voter has not kept its log")
		}
	})
}

// The operator has vouched wrongly, and the old majority replaces the recovered voter while that is down.
func TestRestartedVoterKeepsTheRecoveredLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWreck(t)
		w.check(w.recover())
		w.wantLock()
		w.check(errors.Join(w.left[0].Close(), w.left[1].Close(), w.left[2].Close()))
		w.restart(w.lost[0])
		w.restart(w.lost[1])
		w.start("f")
		time.Sleep(20 * time.Second)
		first := w.restart(w.left[0])
		if time.Sleep(5 * time.Second); first.Node() == nil {
			t.Error("it has erased its log because of an older roster")
		}
	})
}

// The old roster names no instance of the recovered cluster, so only the addresses behind Join connect them.
func TestOldMajorityFindsTheRecoveredCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWreck(t)
		w.check(w.recover())
		w.wantLock()
		w.start("f")
		time.Sleep(2 * time.Second)
		w.left[0].Leave()
		w.check(w.left[0].Close())
		var old []*Instance
		w.network.Partition([]string{"b:1", "c:1"}, []string{"d:1", "e:1", "f:1"})
		w.list("b", "c")
		for _, in := range w.lost {
			old = append(old, w.restart(in))
		}
		if time.Sleep(10 * time.Second); !old[0].Node().IsLeader() && !old[1].Node().IsLeader() {
			t.Fatal("the old majority has no leader")
		}
		w.network.Heal()
		w.list("b", "c", "d", "e", "f")
		if time.Sleep(10 * time.Second); old[0].Node() != nil || old[1].Node() != nil {
			t.Error("an old voter still has its seat")
		}
	})
}

func TestRecoveryRefusesWhatItsEndpointsContradict(t *testing.T) {
	for want, endBoth := range map[string]bool{"is the leader": false, "still running and may have a log": true} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			all := s.found("a", "b", "c")
			s.cutOff(all[0], all[1:]...)
			if endBoth { // nobody leads for the moment
				s.cutOff(all[1], all[2])
			}
			time.Sleep(5 * time.Second)
			_, err := s.operator("a", "b", "c").Recover(s.within(time.Minute), protocol.RecoverRequest{Gone: []string{"b:1", "c:1"}})
			if !strings.Contains(fmt.Sprint(err), want) || all[0].Node() == nil || all[0].Node().IsLeader() {
				t.Errorf("it ends with %v, want %q", err, want)
			}
		})
	}
}

func TestRecoveryAtAnInstanceWithoutALogDoesNotDenyAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWreck(t)
		w.cutOff(w.left[0], w.left[1:]...)
		o := w.operator()
		o.Addresses, o.Lookup = []string{"d:1", "a:1"}, nil
		_, err := o.Recover(w.within(time.Minute), protocol.RecoverRequest{Gone: []string{"a:1", "b:1", "c:1", "d:1", "e:1"}, DryRun: true})
		if !strings.Contains(fmt.Sprint(err), "cannot reach it") {
			t.Errorf("it ends with %v", err)
		}
	})
}

func TestPlanHasTheAgeAndTheTTLsOfALog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWreck(t)
		w.req.DryRun = true
		for _, stopped := range []bool{false, true} {
			if stopped {
				w.begin(protocol.StepPromise)
			}
			plan, err := operatorAt(w.left[2]).Recover(t.Context(), w.req)
			w.check(err)
			best, other := plan.Survivors[0], plan.Survivors[1]
			if age := time.Since(best.LastWrite); age < 4*time.Second || age > 10*time.Second || best.LongestTTL != time.Hour || best.NoVoter || other.NoVoter {
				t.Errorf("stopped: %t; the plan is %+v", stopped, plan)
			}
		}
	})
}

func TestPlanTellsOfARemovedVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		all := s.found("a", "b", "c")
		s.network.Isolate("a:1")
		s.list("a", "b", "c", "d", "e")
		successor := s.start("d")
		time.Sleep(20 * time.Second)
		s.start("e")
		time.Sleep(2 * time.Second)
		s.check(errors.Join(all[1].Close(), all[2].Close(), successor.Close()))
		s.network.Heal()
		time.Sleep(5 * time.Second)
		plan, err := s.operator("a", "e").Recover(s.within(time.Minute), protocol.RecoverRequest{Gone: []string{"b:1", "c:1", "d:1"}, DryRun: true})
		if s.check(err); plan.Survivors[0].Name != all[0].Name() || !plan.Survivors[0].NoVoter {
			t.Errorf("the plan is %+v", plan)
		}
	})
}

// slowDisk takes its time to close a storage.
type slowDisk struct {
	*memoryDisk
	closing time.Duration
}

func (d slowDisk) Open() (raftlock.Storage, error) {
	storage, err := d.memoryDisk.Open()
	return slowStorage{storage, d.closing}, err
}

type slowStorage struct {
	raftlock.Storage
	closing time.Duration
}

func (s slowStorage) Close() error {
	time.Sleep(s.closing)
	return s.Storage.Close()
}

func TestSurvivorOutlastsAStallOfItsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWreck(t)
		w.check(w.left[0].Close())
		slow, err := w.open("a", nil, func(cfg *Config) { cfg.Disk = slowDisk{w.left[0].cfg.Disk.(*memoryDisk), 6 * time.Second} })
		w.check(err)
		w.left[0] = slow
		time.Sleep(2 * time.Second)
		w.check(w.recover())
		w.wantLock()
		_ = slow.Close() // its node is too slow again
		time.Sleep(time.Minute)
	})
}

// A second recovery asks in the turn after the first has installed its state.
func TestLogIsKnownRightAfterAnInstall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWreck(t)
		plan, in := w.begin(protocol.StepPromise, protocol.StepChoose), w.left[0]
		log, err := in.inTurn(func() (liverecovery.Log, error) {
			if err := in.install(&protocol.RecoveryStep{Cluster: plan.Cluster}, new(workcopy.Stored)); err != nil {
				return liverecovery.Log{}, err
			}
			k := in.currentState()
			return in.knownLog(&k)
		})
		if err != nil || log.Index <= plan.Survivors[0].Log.Index {
			t.Errorf("it reports the log %+v: %v", log, err)
		}
	})
}
