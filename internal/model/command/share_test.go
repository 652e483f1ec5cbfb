package command

import (
	"bytes"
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

// A format has no fields of a later one, because its decoder refuses them.
func TestSharesAreLeftOutOfAnOlderFormat(t *testing.T) {
	const old = Shares - 1
	if got, want := old.AppendCommand(nil, &Command{Kind: Acquire, Share: Share{1, 2}, Asker: 1}), old.AppendCommand(nil, &Command{Kind: Acquire}); !bytes.Equal(got, want) {
		t.Errorf("the command is %x, want %x", got, want)
	}
	if got, want := old.AppendResult(nil, &Result{Lock: Lock{Version: 2, Floor: 1}}), old.AppendResult(nil, &Result{Lock: Lock{Version: 2}}); !bytes.Equal(got, want) {
		t.Errorf("the result is %x, want %x", got, want)
	}
}
