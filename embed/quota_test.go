package embed_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/client"
)

// The table tells only the value of a limit. The default for waiters is 5 000, too.
func TestRefusalNamesBytesIfAnotherLimitHasTheSameValue(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"ada": {"lock": ["*"], "limits": {"bytes": 5000}}}`)
	ada := g.dial("ada", "n1")
	var err error
	for i := 0; err == nil && i < 100; i++ {
		_, err = ada.Acquire(t.Context(), &client.AcquireRequest{LockID: fmt.Sprint(i), ClientID: "web", TTL: longTTL})
	}
	wantError(t, "a lock too many", err, client.ErrRateLimit)
	if !strings.Contains(fmt.Sprint(err), "bytes in the cluster") || !g.audit.says("refused", "bytes in the cluster") {
		t.Errorf("the refusal says %v; the audit log:\n%s", err, g.audit)
	}
}
