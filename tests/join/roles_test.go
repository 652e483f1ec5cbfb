package join

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/testcluster"
)

// role is the index of an instance in the result of byRole.
type role int

const (
	leader role = iota
	follower
	otherFollower
	nonVoter
)

// byRole waits until four instances have settled, and sorts them by their roles.
func byRole(d *testcluster.Deployment) []*testcluster.Instance {
	voters := d.Settle()
	return append(voters, slices.DeleteFunc(d.Instances(), func(i *testcluster.Instance) bool { return slices.Contains(voters, i) })...)
}

// roleChange changes the role of own, or its leader. It ends no instance but a leader that is not own.
type roleChange func(t *testing.T, d *testcluster.Deployment, own *testcluster.Instance)

func remove(t *testing.T, _ *testcluster.Deployment, own *testcluster.Instance) {
	node := own.Node()
	_ = node.RemoveMember(t.Context(), own.Name()) // it may end before the answer
	<-node.Done()
}

func elect(t *testing.T, _ *testcluster.Deployment, own *testcluster.Instance) {
	check(t, own.Node().TransferLeadership(t.Context(), own.Name()))
}

func electAnother(t *testing.T, d *testcluster.Deployment, _ *testcluster.Instance) {
	elect(t, d, d.Settle()[otherFollower])
}

func electAnotherAndBack(t *testing.T, d *testcluster.Deployment, own *testcluster.Instance) {
	electAnother(t, d, own)
	elect(t, d, own)
}

func killLeader(_ *testing.T, d *testcluster.Deployment, _ *testcluster.Instance) {
	d.Kill(d.Settle()[leader])
}

func promote(t *testing.T, d *testcluster.Deployment, own *testcluster.Instance) {
	if d.Stop(d.Settle()[leader]); !slices.Contains(d.Settle(), own) {
		t.Fatal("the only successor does not vote")
	}
}

func promoteAndElect(t *testing.T, d *testcluster.Deployment, own *testcluster.Instance) {
	promote(t, d, own)
	elect(t, d, own)
}

func cutOffBriefly(_ *testing.T, d *testcluster.Deployment, own *testcluster.Instance) {
	d.Partition(own)
	time.Sleep(1200 * time.Millisecond)
	d.Heal()
}

func TestHoldsWaitsAndOwnersSurviveEachChangeOfRole(t *testing.T) {
	for name, row := range map[string]struct {
		from   role
		change roleChange
	}{
		"leader is removed":          {leader, remove},
		"leader becomes a follower":  {leader, electAnother},
		"leader is elected again":    {leader, electAnotherAndBack},
		"leader is cut off":          {leader, cutOffBriefly},
		"follower is removed":        {follower, remove},
		"follower becomes leader":    {follower, elect},
		"follower gets a new leader": {follower, electAnother},
		"follower loses its leader":  {follower, killLeader},
		"follower is cut off":        {follower, cutOffBriefly},
		"non-voter becomes a voter":  {nonVoter, promote},
		"non-voter becomes leader":   {nonVoter, promoteAndElect},
		"non-voter loses its leader": {nonVoter, killLeader},
	} {
		t.Run(name, func(t *testing.T) {
			deployed(t, 4, func(t *testing.T, d *testcluster.Deployment) {
				all := byRole(d)
				own := all[row.from]
				checkCallsSurvive(t, own.Client(), all[otherFollower].Client(), func() { row.change(t, d, own) })
			})
		})
	}
}

// checkCallsSurvive lets own hold a lock, and have every second place in its queue. One of its
// waits is cancelled right after the change.
func checkCallsSurvive(t *testing.T, own, other client.Client, change func()) {
	const ttl, waiters, cancelled = 6 * time.Second, 7, 2
	held, err := client.Hold(t.Context(), own, "a", client.WithTTL(ttl))
	check(t, err)
	time.Sleep(time.Second)
	request := &client.AcquireRequest{LockID: "owned", ClientID: "me", RequestID: "r", TTL: time.Hour}
	owned := clustertest.Take(t, own, request)
	order, errs := make(chan int, waiters), make(chan error, waiters)
	var cancels []context.CancelFunc
	for n := range waiters {
		ctx, cancel := context.WithCancel(t.Context())
		cancels = append(cancels, cancel)
		go func() {
			errs <- client.Do(ctx, []client.Client{own, other}[n%2], "a", func(context.Context, int64) error {
				order <- n
				return nil
			})
		}()
		time.Sleep(200 * time.Millisecond)
	}

	change()
	cancels[cancelled]()
	time.Sleep(2 * ttl)
	check(t, held.Err())
	if ended := len(errs); ended != 1 {
		t.Fatalf("only the cancelled call must have ended; %d have", ended)
	}
	if err := <-errs; !errors.Is(err, context.Canceled) {
		t.Fatalf("the cancelled call has returned %v", err)
	}
	if queue := clustertest.QueueOf(t, other, "a"); len(queue) != waiters-1 {
		t.Errorf("the queue is %v", queue)
	}
	check(t, held.Release(t.Context()))
	var got []int
	for range waiters - 1 {
		check(t, <-errs)
		got = append(got, <-order)
	}
	if !slices.Equal(got, []int{0, 1, 3, 4, 5, 6}) {
		t.Errorf("the order is %v", got)
	}
	if again := clustertest.Take(t, own, request); again.Version != owned.Version || again.OwnerID != owned.OwnerID {
		t.Errorf("the owner of %+v is granted %+v", owned, again)
	}
	clustertest.Give(t, own, owned)
}
