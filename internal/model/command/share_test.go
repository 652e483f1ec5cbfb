package command

import (
	"testing"
)

func TestNormalShares(t *testing.T) {
	for asked, want := range map[Share]Share{
		{}: {}, {1, 1}: {}, {0, 1}: {}, {5, 5}: {}, {0, 5}: {1, 5}, {2, 5}: {2, 5}, {2, 0}: {2, 1}, {-1, -1}: {-1, -1},
	} {
		if got := asked.Normal(); got != want {
			t.Errorf("%v becomes %v, want %v", asked, got, want)
		}
	}
}
