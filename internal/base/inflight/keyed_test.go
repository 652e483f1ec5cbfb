package inflight

import "testing"

func TestKeyedKeepsAValueUntilItsLastCallLeaves(t *testing.T) {
	var k Keyed[string, *int]
	create := func() *int { return new(int) }
	first, leaveFirst := k.Enter("a", create)
	second, leaveSecond := k.Enter("a", create)
	other, _ := k.Enter("b", create)
	if leaveFirst(); first != second || first == other || len(k.values) != 2 {
		t.Error("each key must have one value")
	}
	if leaveSecond(); len(k.values) != 1 {
		t.Error("a key has outlived its calls")
	}
}
