package instance

import "testing"

func TestDefaultsLeaveTheLogToFollowTheTable(t *testing.T) {
	var cfg Config
	cfg.setDefaults()
	if got := cfg.Node.Snapshots; got.MinLogBytes != 0 || got.KeepLogBytes != 0 {
		t.Errorf("the node gets %+v, which it takes for explicit settings", got)
	}
}
