package arbiter

import (
	"context"
	"database/sql"
	"net"
	"strings"

	"github.com/raftlock/raftlock/fence"
)

// route is Description.Route.
func (s *sqlStore) route(ctx context.Context) (client, server string) {
	if s.local {
		return "", ""
	}
	var seen sql.NullString // NULL on a Unix socket
	err := s.do(ctx, "find the route to", func(ctx context.Context, conn *connection, stmts *statements) error {
		query := `SELECT host(inet_client_addr())`
		if stmts.dialect == fence.MySQL {
			query = `SELECT substring_index(user(), '@', -1)`
		}
		return conn.QueryRowContext(ctx, query).Scan(&seen)
	})
	if err == nil { // a proxy may refuse the function, and the query may still be running
		client = seen.String
	}
	if pool, isOwn := s.pool.(*ownPool); isOwn {
		server, _ = pool.server.Load().(string)
	}
	return client, server
}

func (p *ownPool) noteServer(network, address string, err error) {
	if host, _, _ := net.SplitHostPort(address); err == nil && strings.HasPrefix(network, "tcp") {
		p.server.Store(host)
	}
}
