package main

import (
	"context"
	"database/sql"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/testcluster"
)

// importBill has a mistake: bill locks "billing/customers/ada".
func (s service) importBill(ctx context.Context, order string) error {
	const lock = "billing/customer/ada"
	return client.Do(ctx, s.locks, lock, func(ctx context.Context, token int64) error {
		return s.fenced.Tx(ctx, lock, token, func(tx *sql.Tx) error {
			if number, err := findBill(ctx, tx, "ada", order); err != nil || number > 0 {
				return err
			}
			_, err := storeBill(ctx, tx, "ada", order)
			return err
		})
	})
}

// The exploration fails on purpose, so it runs in a child process. Use -v to see its report.
func TestMisspeltLockIsFound(t *testing.T) {
	if os.Getenv("EXPLORE_MISSPELT") != "" {
		testcluster.Explore(t, billAndImport, testcluster.CheckLocks(), testcluster.WithRestarts())
		return
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestMisspeltLockIsFound$")
	child.Env = append(os.Environ(), "EXPLORE_MISSPELT=1")
	report, err := child.CombinedOutput()
	t.Logf("the report:\n%s", report)
	names := regexp.MustCompile(`CheckLocks: .*\n.*api.go.*under "billing/customers/ada" .*\n.*under "billing/customer/ada" \(taken at misspelt_test.go`)
	if err == nil || !names.Match(report) {
		t.Error("the report does not name both locks")
	}
}

// billAndImport does one after the other, so no data is damaged.
func billAndImport(t *testing.T, s *testcluster.Scenario) {
	source, _ := createDatabase(t)
	s.Run(1, func(ctx context.Context, p *testcluster.Process) error {
		pool, err := p.OpenDB("sqlite", source)
		if err != nil {
			return err
		}
		instance := service{p.Client(), fence.NewDB(pool, fence.SQLite, fence.SingleCommit()), mockProvider{}}
		if err := instance.migrate(ctx); err != nil {
			return err
		}
		if _, err := instance.bill(ctx, "ada", "new"); err != nil {
			return err
		}
		return instance.importBill(ctx, "old")
	})
}
