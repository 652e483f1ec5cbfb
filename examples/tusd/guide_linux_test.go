package main

import (
	"context"
	"testing"

	"github.com/raftlock/raftlock/arbiter/s3arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestLongFirstLinesOfTheGuide(t *testing.T) {
	testsize.LongOnly(t)
	ctx, s3Client := t.Context(), createBuckets(t, s3test.StartMinIO(t))
	t.Setenv("RAFTLOCK_LISTEN_PEER", testport.Reserve(t))
	t.Setenv("RAFTLOCK_DATA_DIR", t.TempDir())
	var token int64
	sendInvoices := func(_ context.Context, granted int64) error {
		token = granted
		return nil
	}

	cfg := embed.Config{Arbiter: s3arbiter.New(s3Client, "acme-locks", "raftlock/billing")}
	err := embed.Run(ctx, cfg, func(ctx context.Context, member *embed.Member) error {
		locks := member.Client()
		return client.Do(ctx, locks, "invoices", sendInvoices) // one replica at a time
	})

	if err != nil || token == 0 {
		t.Errorf("the token is %d: %v", token, err)
	}
}
