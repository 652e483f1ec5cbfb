package stores_test

import (
	"database/sql"
	"testing"

	"github.com/raftlock/raftlock/fence"
)

// The extensions are not installed. The test makes the entries that they leave in the catalogs.
func TestExtensionsWithSeveralWritersAreRefused(t *testing.T) {
	t.Parallel()
	d := database{dialect: fence.PostgreSQL, driver: "pgx", source: startPostgreSQLAt(t, "", "5432", "--wal_level=logical")}
	s := d.open(t)
	s.exec("CREATE USER app", "GRANT ALL ON SCHEMA public TO app", "GRANT ALL ON ALL TABLES IN SCHEMA public TO app")
	app := connect(t, d.driver, d.source+" user=app")
	wantAccepted := func() {
		t.Helper()
		must(t, s.newDB(app).Tx(s.ctx, "a", 1, nothing))
		must(t, checked(app, s.newDB(app), sql.LevelDefault)(s.ctx, "a", 1, nothing))
		must(t, s.loadArbiter(app))
	}
	origin := func(name string) string { return "SELECT pg_replication_origin_create('" + name + "')" }
	for _, rights := range []string{"GRANT SELECT ON pg_extension TO PUBLIC", "REVOKE SELECT ON pg_extension FROM PUBLIC"} {
		s.exec(rights)
		wantAccepted()
		for _, c := range []struct {
			extension, product string
			steps              []string // only the last one makes several writers
		}{
			{"pgactive", "pgactive", []string{"SELECT 1", origin("pgactive_7_1_5_5_")}},
			{"spock", "Spock", []string{origin("spk_shop_n2_sub"), "SELECT pg_create_logical_replication_slot('spk_shop_n1_sub', 'pgoutput')"}},
			{"bdr", "BDR", []string{origin("bdr_shop_group_n2")}},
		} {
			s.exec("CREATE SCHEMA "+c.extension, "UPDATE pg_extension SET extname = '"+c.extension+"'")
			for i, step := range c.steps {
				if s.exec(step); i < len(c.steps)-1 {
					wantAccepted()
				}
			}
			s.wantRefusal(app, s.newDB(app), c.product)
			wantText(t, s.loadArbiter(app), c.product)
			s.exec("DROP SCHEMA "+c.extension, "UPDATE pg_extension SET extname = 'plpgsql'",
				"SELECT pg_replication_origin_drop(roname) FROM pg_replication_origin", "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
		}
	}
	s.exec("REVOKE SELECT ON pg_replication_origin, pg_replication_slots FROM PUBLIC")
	wantAccepted()
}
