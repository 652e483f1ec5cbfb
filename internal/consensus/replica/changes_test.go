package replica

import (
	"testing"
)

func TestChangeThatIsOverwrittenIsRoutedAgain(t *testing.T) {
	c := arrived(0, "")
	c.take()
	c.stage = stageProposed
	ch := changes{flight: &proposedChange{term: 2, index: 5, call: c}}
	if _, mine, exits := ch.settle(4, 2); mine || exits != nil {
		t.Error("an earlier entry settles the change")
	}
	_, mine, exits := ch.settle(5, 3)
	if requireExits(t, exits, exit{call: c}); mine || !ch.idle() {
		t.Errorf("another leader's entry is this change: %t", mine)
	}
}
