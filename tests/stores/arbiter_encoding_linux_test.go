package stores_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// With pq, the server converts from UTF-8. pgx sends its bytes in the database's own encoding, unless it is told otherwise.
func TestNoTextBlocksTheArbiterInAnyEncoding(t *testing.T) {
	t.Parallel()
	source := startPostgreSQL(t)
	for _, encoding := range []string{"LATIN1", "EUC_JP", "SQL_ASCII"} {
		name := strings.ToLower(encoding)
		execAll(t, connect(t, "postgres", source), "CREATE DATABASE "+name+" TEMPLATE template0 ENCODING '"+encoding+"'")
		for _, driver := range []string{"postgres", "pgx"} {
			d := database{driver: driver, source: source + " dbname=" + name}
			t.Run(encoding+"/"+driver, func(t *testing.T) {
				t.Parallel()
				checkAnyText(t, d)
			})
		}
	}
	_, _, err := arbiter.SQL(connect(t, "postgres", source+" dbname=latin1"), fence.PostgreSQL, "🔒").Load(t.Context())
	wantText(t, err, "choose a name in ASCII")
}

// checkAnyText has a text in the rows, as a name and as metadata, and in the record, as a lock with a long TTL.
func checkAnyText(t *testing.T, d database) {
	const text = "can’t find Zoë 🔒"
	for _, wantRun := range []bool{true, false} {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		member, err := embed.Start(ctx, embed.Config{
			Arbiter: arbiter.OpenSQL(d.driver, d.source, d.driver), ArbiterGrace: 10 * time.Second, ListenPeer: testport.Reserve(t),
		})
		must(t, err)
		t.Cleanup(func() { _ = member.Close() })
		ran, err := client.Once(ctx, member.Client(), text, time.Hour, func(context.Context, int64) error { return nil },
			client.WithTTL(time.Minute), client.WithMetadata(map[string]string{"error": text}))
		if err != nil || ran != wantRun {
			t.Fatalf("ran: %v; %v", ran, err)
		}
		must(t, member.Close())
	}
}
