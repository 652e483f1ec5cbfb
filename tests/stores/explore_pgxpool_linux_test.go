package stores_test

import (
	"context"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/testcluster"
)

// The client looks a name up, asks for TLS, and gives a password.
func TestExplorePgxpoolOverTCP(t *testing.T) {
	host, port, err := net.SplitHostPort(testport.Reserve(t))
	must(t, err)
	admin := connect(t, "pgx", startPostgreSQLAt(t, host, port))
	var rules string
	must(t, admin.QueryRow("SHOW hba_file").Scan(&rules))
	must(t, os.WriteFile(rules, []byte("host all all all scram-sha-256\n"), 0o600))
	_, err = admin.Exec("ALTER ROLE postgres PASSWORD 'secret'; SELECT pg_reload_conf()")
	must(t, err)

	onPool("postgres://postgres:secret@localhost:"+port+"/postgres?sslmode=prefer", func(d pooled, ctx context.Context) error {
		return d.locked(ctx, func(ctx context.Context, _ int64) error { return checkProtocol(ctx, t, d.pool) })
	}, testcluster.WithSeeds(1, 2), testcluster.WithDuration(time.Second), testcluster.WithFaults(testcluster.FaultLeaderCrash))(t)
}

// checkProtocol sends a batch and a COPY that are larger than a socket's buffers.
func checkProtocol(ctx context.Context, t *testing.T, pool *pgxpool.Pool) error {
	const rows = 500
	long := strings.Repeat("x", 2000)
	var batch pgx.Batch
	for range rows {
		batch.Queue("SELECT $1::text", long)
	}
	wantErr(t, pool.SendBatch(ctx, &batch).Close(), nil)
	wantText(t, pool.QueryRow(ctx, "SELECT missing FROM account").Scan(), "missing")

	tx, err := pool.Begin(ctx)
	if err != nil {
		return err
	}
	defer tx.Rollback(ctx)
	copied, err := tx.CopyFrom(ctx, pgx.Identifier{"booked"}, []string{"id"}, pgx.CopyFromSlice(rows, func(int) ([]any, error) { return []any{long}, nil }))
	if copied != rows {
		t.Errorf("COPY has stored %d rows, want %d", copied, rows)
	}
	return err
}
