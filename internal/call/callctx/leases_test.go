package callctx

import "testing"

func TestLeaseThatArrivesAfterExpireEnds(t *testing.T) {
	var leases Leases
	leases.Expire(1)
	leases.Add(2, func() { t.Error("another lease has ended") })
	ended := false
	if leases.Add(1, func() { ended = true }); !ended {
		t.Error("the lease goes on")
	}
}
