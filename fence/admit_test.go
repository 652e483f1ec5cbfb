package fence_test

import (
	"errors"
	"testing"

	"github.com/raftlock/raftlock/fence"
)

// A writer had token 4. Three readers followed with 5, 6 and 7, then a writer with 8.
func TestAdmitRefusesWhatIsBelowTheFloor(t *testing.T) {
	var guard fence.Guard
	for i, step := range []struct {
		token, floor int64
		want         error
	}{
		{4, 4, nil},
		{7, 5, nil},
		{5, 5, nil},
		{4, 4, fence.ErrStale},
		{7, 6, nil}, // reader 5 has left
		{6, 5, nil}, // an old floor does not lower the mark
		{5, 5, fence.ErrStale},
		{8, 8, nil},
		{7, 6, fence.ErrStale},
		{9, 10, fence.ErrInvalidToken},
		{9, 0, fence.ErrInvalidToken},
		{0, 0, fence.ErrInvalidToken},
		{8, 8, nil}, // what was invalid has changed nothing
	} {
		if err := guard.Admit("catalog", step.token, step.floor); !errors.Is(err, step.want) {
			t.Errorf("step %d: token %d with floor %d: got %v, want %v", i, step.token, step.floor, err, step.want)
		}
	}
}

func TestAdmitAndCheckShareOneMark(t *testing.T) {
	var guard fence.Guard
	if err := guard.Admit("catalog", 7, 5); err != nil {
		t.Fatal(err)
	}
	if err := guard.Do(t.Context(), "catalog", 4, mustNot(t)); !errors.Is(err, fence.ErrStale) {
		t.Errorf("the writer before the readers: %v", err)
	}
	if err := guard.Check("catalog", 8); err != nil {
		t.Fatal(err)
	}
	if err := guard.Admit("catalog", 7, 5); !errors.Is(err, fence.ErrStale) {
		t.Errorf("a reader before the writer: %v", err)
	}
}
