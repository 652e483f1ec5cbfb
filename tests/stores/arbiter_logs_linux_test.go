package stores_test

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// The servers log each statement, as they would a slow one.
func TestRenewalsKeepTheSecretOutOfLogs(t *testing.T) {
	t.Parallel()
	t.Run("PostgreSQL", func(t *testing.T) {
		t.Parallel()
		source := startPostgreSQLAt(t, "", "5432", "--logging_collector=on", "--log_directory=..", "--log_filename=log", "--log_statement=all")
		_, dir, _ := strings.Cut(source, "host=")
		admin := connect(t, "pgx", source)
		checkSecretIsSentOnce(t, admin, "pgx", filepath.Join(dir, "log"), map[string]string{"pgx": source, "postgres": source, "pg": bunURL(t, source)})
	})
	t.Run("MariaDB", func(t *testing.T) {
		t.Parallel()
		source := startMariaDBWith(t, "--general-log", "--general-log-file=../log")
		socket, _, _ := strings.Cut(strings.TrimPrefix(source, "root@unix("), ")")
		checkSecretIsSentOnce(t, connect(t, "mysql", source), "mysql", filepath.Join(filepath.Dir(socket), "log"), map[string]string{"mysql": source})
	})
}

// checkSecretIsSentOnce runs a cluster for each driver, until its record has been renewed.
func checkSecretIsSentOnce(t *testing.T, admin *sql.DB, kind, logFile string, sources map[string]string) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var members []*embed.Member
	for driver, source := range sources {
		member, err := embed.Open(embed.Config{
			Arbiter: arbiter.OpenSQL(driver, source, driver), ArbiterGrace: 10 * time.Second,
			ListenPeer: testport.Reserve(t), DataDir: t.TempDir(), Ephemeral: true, LeaveTimeout: time.Millisecond,
		})
		must(t, err)
		defer member.Close()
		members = append(members, member)
	}
	for _, member := range members {
		select {
		case <-member.Ready(): // a leader has renewed the record
		case <-ctx.Done():
			t.Fatal("a member is not ready")
		}
		must(t, member.Close())
	}
	log, err := os.ReadFile(logFile)
	must(t, err)
	for driver := range sources {
		var secret string
		must(t, admin.QueryRow(fmt.Sprintf(secretQueries[kind], driver)).Scan(&secret))
		if n := strings.Count(string(log), secret); n != 1 || secret == "" {
			t.Errorf("with %s, the log has the secret %d times, want it only in the first write", driver, n)
		}
	}
}
