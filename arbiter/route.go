package arbiter

import (
	"context"
	"database/sql"
	"net"
	"os"
	"regexp"
	"strings"

	"github.com/raftlock/raftlock/fence"
)

// Route tells package embed how this machine reaches the database. client is the address from which the
// server sees the connection, which is another machine's behind NAT or a pooler. server is the first host
// in the data source name. Each is "" if it is not known.
func (s *sqlStore) Route(ctx context.Context) (client, server string) {
	if s.local {
		return "", ""
	}
	var seen sql.NullString // NULL on a Unix socket
	err := s.do(ctx, "find the route to", func(ctx context.Context, conn *sql.Conn, stmts *statements) error {
		query := `SELECT host(inet_client_addr())`
		if stmts.dialect == fence.MySQL {
			query = `SELECT substring_index(user(), '@', -1)`
		}
		return conn.QueryRowContext(ctx, query).Scan(&seen)
	})
	if err != nil { // a proxy may refuse the function, and the query may still be running
		return "", s.server
	}
	return seen.String, s.server
}

// The group of each pattern is a list of hosts, with or without ports.
var hostPatterns = []*regexp.Regexp{
	regexp.MustCompile(`(?:^|[\s?&])host\s*=\s*'?([^\s&']*)`),
	regexp.MustCompile(`(?:^|@)tcp[46]?\(([^)]*)\)`),
	regexp.MustCompile(`^[\w+.-]+://(?:[^/?]*@)?([^/?]+)`),
}

// host returns the first host of a source. It is "" for a Unix socket.
func (d dataSource) host() string {
	rest, _ := d.withoutPasswords()
	host := os.Getenv("PGHOST")
	for _, pattern := range hostPatterns {
		if match := pattern.FindStringSubmatch(rest); match != nil {
			host = match[1]
			break
		}
	}
	host, _, _ = strings.Cut(host, ",")
	if withoutPort, _, err := net.SplitHostPort(host); err == nil {
		host = withoutPort
	}
	if strings.ContainsAny(host, "/%@") {
		return ""
	}
	return strings.Trim(host, "[]")
}
