package stores_test

import (
	"database/sql"
	"fmt"
	"net"
	"sync/atomic"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"

	"github.com/raftlock/raftlock/fence"
)

// A load balancer that has forgotten a connection answers its next bytes with a reset. So does a
// server that ends at that moment. No driver can know that before it has sent a statement.
func TestTxGetsPastConnectionsThatAreReset(t *testing.T) {
	t.Parallel()
	source := startPostgreSQL(t)
	server, err := pgx.ParseConfig(source)
	must(t, err)
	socket := fmt.Sprintf("%s/.s.PGSQL.%d", server.Host, server.Port)

	for _, driver := range []string{"postgres", "pgx", "mysql"} {
		t.Run(driver, func(t *testing.T) {
			d := database{dialect: fence.PostgreSQL, driver: driver, source: source}
			socket, proxied, broken := socket, source+" host=127.0.0.1 port=%d", "connection reset"
			if driver == "mysql" {
				d.dialect, d.source = fence.MySQL, startMariaDB(t)
				config, err := mysql.ParseDSN(d.source)
				must(t, err)
				socket, proxied, broken = config.Addr, "root@tcp(127.0.0.1:%d)/shop", "invalid connection"
			}
			d.inBothModes(t, func(t *testing.T, d database) {
				s := d.open(t)
				port, forget := startForgetfulProxy(t, socket)
				pool := connect(t, driver, fmt.Sprintf(proxied, port))
				db := s.newDB(pool)
				for token := range int64(2) { // only the first call checks the schema
					s.fill(pool)
					forget()
					must(t, db.Tx(s.ctx, "a", token+1, order(1)))
				}
				s.wantRows("orders", 2)

				calls := 0
				wantText(t, db.Tx(s.ctx, "a", 3, func(tx *sql.Tx) error {
					calls++
					forget()
					return order(1)(tx)
				}), broken)
				if calls != 1 {
					t.Errorf("a reset during the work made it run %d times", calls)
				}
			})
		})
	}
}

// startForgetfulProxy returns its port. After forget, it resets each older connection at its next use.
func startForgetfulProxy(t *testing.T, socket string) (port int, forget func()) {
	var restarts atomic.Int64
	l := listenAt(t, "127.0.0.1:0")
	t.Cleanup(startProxy(l, "unix", socket, func(conn net.Conn) func() flow {
		wantErr(t, conn.(*net.TCPConn).SetLinger(0), nil) // Close then sends a reset
		accepted := restarts.Load()
		return func() flow {
			if restarts.Load() != accepted {
				return reset
			}
			return passing
		}
	}))
	return l.Addr().(*net.TCPAddr).Port, func() { restarts.Add(1) }
}
