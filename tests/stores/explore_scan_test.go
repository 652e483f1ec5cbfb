package stores_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// scanAll describes the values and errors of many scans.
func scanAll(ctx context.Context, db *sql.DB) (results []string) {
	for _, c := range []struct {
		value string
		dest  any
	}{
		{`'{red,"a,b"}'::text[]`, new([]string)},
		{`'{{1,2},{3,NULL}}'::int[]`, new([][]*int32)},
		{`'{}'::text[]`, new([]string)},
		{`NULL::text[]`, &[]string{"old"}},
		{`'{1,2}'::int2[]`, new(pgtype.FlatArray[byte])},
		{`'{1,2}'::int[]`, new(string)},
		{`'{a}'::text[]`, new([]int)},
		{`'{"Retries": 3}'::jsonb`, new(struct{ Retries int })},
		{`'{"a": [1]}'::json`, new(map[string]any)},
		{`NULL::jsonb`, new(*struct{ Retries int })},
		{`'{"a": 1}'::jsonb`, new(json.RawMessage)},
		{`'"text"'::jsonb`, new(string)},
		{`'[1,5)'::int4range`, new(pgtype.Range[int32])},
		{`'192.0.2.1'::inet`, new(netip.Addr)},
		{`'00000000-0000-0000-0000-000000000001'::uuid`, new([16]byte)},
		{`'\x0102'::bytea`, new(pgtype.PreallocBytes)},
		{`'2020-01-02 03:04:05Z'::timestamptz`, new(time.Time)},
		{`7`, new(sql.NullInt64)},
		{`7`, new([]int)},
		{`NULL::int`, new(int)},
	} {
		err := db.QueryRowContext(ctx, "SELECT "+c.value).Scan(c.dest)
		scanned, _ := json.Marshal(c.dest)
		results = append(results, fmt.Sprintf("%s into %T: %s, %v", c.value, c.dest, scanned, err))
	}
	return results
}

func checkScansOfPgx(t *testing.T, server string) {
	want := scanAll(t.Context(), connect(t, "pgx", server))
	var first sync.Once
	var got []string
	testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
		s.Run(1, func(ctx context.Context, p *testcluster.Process) error {
			db, err := p.OpenDB("pgx", server)
			if err != nil {
				return err
			}
			return everyTwoSeconds(ctx, func() error {
				return client.Do(ctx, p.Client(), "scans", func(ctx context.Context, _ int64) error {
					first.Do(func() { got = scanAll(ctx, db) })
					_, err := db.ExecContext(ctx, "SELECT 1")
					return err
				})
			})
		})
	}, testcluster.WithSeeds(1, 1), testcluster.WithFaults(testcluster.FaultLeaderCrash), testcluster.WithDuration(time.Minute))
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("got  %s\nwant %s", got[i], want[i])
		}
	}
}
