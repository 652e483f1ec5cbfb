package history

import (
	"testing"
	"time"
)

// The bounds are what they are said to be.
func TestBoundsDefaults(t *testing.T) {
	got := Bounds{Late: -1}.withDefaults()
	want := Bounds{Late: time.Second, Quick: 100 * time.Millisecond, Keeps: 2 * time.Second, Echo: 10 * time.Second}
	if got != want {
		t.Errorf("%+v", got)
	}
}
