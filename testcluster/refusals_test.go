package testcluster_test

import (
	"context"
	"testing"

	"github.com/raftlock/raftlock/testcluster"
)

// callsUnknownHost swallows the error.
func callsUnknownHost(ctx context.Context, p *testcluster.Process) error {
	if conn, err := p.Dial(ctx, "billing.invalid:443"); err == nil {
		_ = conn.Close()
	}
	return lead(ctx, p)
}

func TestPassingRunNamesWhatWasRefused(t *testing.T) {
	out, failed := exploreInChild(t, "unknown_host", "default", "-test.v")
	if wantOutput(t, out, `WARNING: Explore has refused these calls.*\n.*billing.invalid:443.*calls: \d+`); failed {
		t.Error(out)
	}
}
