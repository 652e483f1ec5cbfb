package stores_test

import (
	"context"
	"database/sql"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/testcluster"
)

func addOne(ctx context.Context, db querier) error { // a *sql.DB or a *sql.Tx
	var balance int
	if err := db.QueryRowContext(ctx, "SELECT balance FROM account").Scan(&balance); err != nil {
		return err
	}
	_, err := db.ExecContext(ctx, "UPDATE account SET balance = $1, deposits = deposits + 1", balance+1)
	return err
}

func depositWithBug(ctx context.Context, locks client.Client, db *sql.DB) error {
	return client.Do(ctx, locks, "account", func(ctx context.Context, token int64) error {
		return addOne(ctx, db)
	})
}

func depositFixed(ctx context.Context, locks client.Client, fenced *fence.DB) error {
	return client.Do(ctx, locks, "account", func(ctx context.Context, token int64) error {
		return fenced.Tx(ctx, "account", token, func(tx *sql.Tx) error { return addOne(ctx, tx) })
	})
}

func createDatabase(t *testing.T) string {
	source := "file:" + filepath.Join(t.TempDir(), "db") +
		"?_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)&_pragma=synchronous(off)"
	createAccount(t, connect(t, "sqlite", source), fence.SQLite)
	return source
}

func checkBalance(t *testing.T, source string) { checkAccount(t, connect(t, "sqlite", source)) }

func exploreGuide(t *testing.T) {
	serve := func(ctx context.Context, locks client.Client, db *sql.DB) error {
		return everyTwoSeconds(ctx, func() error { return depositWithBug(ctx, locks, db) })
	}
	testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
		source := createDatabase(t) // a new SQLite file with your schema
		s.Run(3, func(ctx context.Context, p *testcluster.Process) error {
			db, err := p.OpenDB("sqlite", source)
			if err != nil {
				return err
			}
			return serve(ctx, p.Client(), db)
		})
		checkBalance(t, source)
	}, testcluster.WithRestarts())
}

// The guide's report must occur in a real one, except for its numbers and its files.
func TestExploreGuide(t *testing.T) {
	page, err := os.ReadFile("../../docs/guides/explore.md")
	must(t, err)
	_, shown, _ := strings.Cut(string(page), "```text\n")
	shown, _, _ = strings.Cut(shown, "```")
	out := failInChild(t, "^TestExploreGuideChild$", "", 1)
	wantText(t, out, "STALE step Exec (explore_guide_test.go:")
	varying := regexp.MustCompile(`\w+\.go|[\d.\s]|, (before|after) .*`)
	for line := range strings.Lines(shown) {
		if out != nil && !strings.Contains(varying.ReplaceAllString(out.Error(), ""), varying.ReplaceAllString(line, "")) {
			t.Errorf("no line is like %q:\n%s", line, out)
		}
	}
}

func TestExploreGuideChild(t *testing.T) {
	if *childSeed != 0 {
		exploreGuide(t)
	}
}
