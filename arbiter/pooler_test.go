package arbiter

import "testing"

func TestSourceGetsTheOptionForPoolers(t *testing.T) {
	const pgx, exec = "github.com/jackc/pgx/v5/stdlib.Driver", "default_query_exec_mode=exec"
	for _, c := range []struct{ driver, source, want string }{
		{pgx, "postgres://app:pw@db:6543/shop", "postgres://app:pw@db:6543/shop?" + exec},
		{pgx, "postgres://app:p?w@db/shop", "postgres://app:p?w@db/shop?" + exec},
		{pgx, "postgresql://db/shop?user=a@b", "postgresql://db/shop?user=a@b&" + exec},
		{pgx, "postgres://db/shop?", "postgres://db/shop?" + exec},
		{pgx, "host=db password=", exec + " host=db password="},
		{pgx, "host=db default_query_exec_mode=simple_protocol", "host=db default_query_exec_mode=simple_protocol"},
		{pgx, "registeredConnConfig0", "registeredConnConfig0"},
		{"github.com/lib/pq.Driver", "postgres://db", "postgres://db?binary_parameters=yes"},
		{"github.com/jackc/pgx/v4/stdlib.Driver", "postgres://db", "postgres://db"},
	} {
		if got := dataSource(c.source).forPoolers(c.driver); string(got) != c.want {
			t.Errorf("%s becomes %s, want %s", c.source, got, c.want)
		}
	}
}
