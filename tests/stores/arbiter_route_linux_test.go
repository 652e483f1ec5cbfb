package stores_test

import (
	"io"
	"net"
	"testing"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

func TestServerSaysWhichAddressItSees(t *testing.T) {
	t.Parallel()
	_, port, _ := net.SplitHostPort(testport.Reserve(t))
	keywords, url := startPostgreSQLAt(t, "127.0.0.2", port), "postgres://postgres@127.0.0.2:"+port+"/postgres?sslmode=disable"
	for driver, c := range map[string]struct{ source, client, server string }{
		"pgx":      {keywords, "127.0.0.1", "127.0.0.2"},
		"postgres": {url, "127.0.0.1", "127.0.0.2"},
		"pg":       {url, "127.0.0.1", "127.0.0.2"},
		"mysql":    {startMariaDB(t), "localhost", ""}, // on a Unix socket
	} {
		store := arbiter.OpenSQL(driver, c.source, "billing")
		if client, server := arbiter.Describe(store).Route(t.Context()); client != c.client || server != c.server {
			t.Errorf("%s: client %q, server %q", driver, client, server)
		}
		must(t, store.(io.Closer).Close())
	}
}
