package stores_test

import (
	"fmt"
	"testing"

	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

func TestGroupReplicationNeedsOnePrimary(t *testing.T) {
	t.Run("MySQL", func(t *testing.T) {
		t.Parallel()
		source := startMySQLWith(t, "--plugin-load-add=group_replication.so", "--group-replication-start-on-boot=OFF",
			"--gtid-mode=ON", "--enforce-gtid-consistency=ON", "--report-host=127.0.0.1")
		s := database{dialect: fence.MySQL, driver: "mysql", source: source}.open(t)
		wantAccepted := func() {
			t.Helper()
			must(t, s.Tx(s.ctx, "a", 1, nothing))
			must(t, s.with().Tx(s.ctx, "a", 1, nothing))
			must(t, s.loadArbiter(s.pool))
		}
		s.exec("SET GLOBAL group_replication_single_primary_mode = OFF") // in no group
		wantAccepted()

		s.exec("SET GLOBAL group_replication_single_primary_mode = ON, GLOBAL group_replication_bootstrap_group = ON",
			"SET GLOBAL group_replication_group_name = 'aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa'",
			fmt.Sprintf("SET GLOBAL group_replication_local_address = '%s'", testport.Reserve(t)), "START GROUP_REPLICATION")
		s.await("SELECT NOT @@read_only")
		wantAccepted()

		s.exec("SELECT group_replication_switch_to_multi_primary_mode()")
		for _, db := range []*fence.DB{s.DB, s.with()} { // one has been running
			s.wantRefusal(s.pool, db, "several primaries")
		}
		wantText(t, s.loadArbiter(s.pool), "several primaries")

		s.exec("SELECT group_replication_switch_to_single_primary_mode()")
		wantAccepted()

		s.exec("STOP GROUP_REPLICATION", "SET GLOBAL read_only = OFF")
		pool := connect(t, "mysql", source+"?binlog_format=STATEMENT")
		s.wantRefusal(pool, s.newDB(pool), "binlog_format")
	})
}
