package stores_test

import (
	"database/sql"
	"database/sql/driver"
	"errors"
	"flag"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/stdlib"

	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

var galera = flag.Bool("galera", false, "with -servers, also start a Galera cluster from Debian's packages")

// A server that is sending a result is not idle.
func TestHolderFrozenInALargeResultIsEnded(t *testing.T) {
	t.Parallel()
	check := func(t *testing.T, d database) {
		s := d.open(t)
		s.exec("INSERT INTO orders VALUES (0)" + strings.Repeat(", (0)", 399))
		reading, resume := make(chan struct{}), make(chan struct{})
		result := s.background(func() error {
			return s.with(fence.WithIdleTimeout(3*time.Second)).Tx(s.ctx, "a", 1, func(tx *sql.Tx) error {
				rows, err := tx.Query("SELECT repeat('x', 500) FROM orders a, orders b") // 80 MB
				close(reading)
				if <-resume; err != nil {
					return err
				}
				return errors.Join(rows.Close(), rows.Err())
			})
		})
		select {
		case <-reading:
			wantErr(t, s.Tx(s.ctx, "a", 2, nothing), nil)
		case <-s.ctx.Done():
		}
		close(resume)
		wantErr(t, result(), fence.ErrStale)
	}
	t.Run("PostgreSQL", func(t *testing.T) {
		host, port, err := net.SplitHostPort(testport.Reserve(t))
		must(t, err)
		check(t, database{dialect: fence.PostgreSQL, driver: "pgx", source: startPostgreSQLAt(t, host, port)})
	})
	for name, start := range map[string]func(testing.TB) string{"MariaDB": startMariaDB, "MySQL": startMySQL} {
		t.Run(name, func(t *testing.T) {
			check(t, database{dialect: fence.MySQL, driver: "mysql", source: start(t) + "?net_write_timeout=3600&innodb_lock_wait_timeout=3600"})
		})
	}
}

// The driver settings are those of the guide.
func TestPgBouncer(t *testing.T) {
	t.Parallel()
	source := startPgBouncer(t, startPostgreSQL(t))
	for driver, setting := range map[string]string{"pgx": " default_query_exec_mode=exec", "postgres": " binary_parameters=yes"} {
		database{dialect: fence.PostgreSQL, driver: driver, source: source + setting}.inBothModes(t, func(t *testing.T, d database) {
			for name, check := range map[string]func(*testing.T, *shop){
				"outcomes": checkEveryOutcomeFences, "parallel": checkParallel, "once": checkOnceInParallel,
				"ended early": checkEndedEarly, "check": checkCheckWaits, "names": checkNames,
				"new names": checkNewNames,
			} {
				t.Run(driver+"/"+name, func(t *testing.T) { check(t, d.open(t)) })
			}
		})
	}
}

// preparing wraps a driver as an older tracing library would: it passes on no ExecContext, so each statement is prepared.
type preparing struct{ driver.Driver }

func (p preparing) Open(source string) (driver.Conn, error) {
	conn, err := p.Driver.Open(source)
	if err != nil {
		return nil, err
	}
	return struct {
		driver.Conn
		driver.ConnBeginTx
	}{conn, conn.(driver.ConnBeginTx)}, nil
}

var registerPreparing = sync.OnceFunc(func() { sql.Register("preparing", preparing{stdlib.GetDefaultDriver()}) })

func TestDriverThatPreparesEachStatement(t *testing.T) {
	t.Parallel()
	registerPreparing()
	database{dialect: fence.PostgreSQL, driver: "preparing", source: startPostgreSQL(t)}.inBothModes(t, func(t *testing.T, d database) {
		for name, check := range map[string]func(*testing.T, *shop){"parallel": checkParallel, "once": checkOnceInParallel, "ended early": checkEndedEarly} {
			t.Run(name, func(t *testing.T) { check(t, d.open(t)) })
		}
	})
}

// startGalera returns two nodes.
func startGalera(t *testing.T) (one, two database) {
	if !*galera {
		t.Skip("needs a Galera cluster: make stores-galera")
	}
	node := func(own, join string) database {
		return database{dialect: fence.MySQL, driver: "mysql", source: startMariaDBWith(t, "--binlog-format=ROW", "--innodb-autoinc-lock-mode=2",
			"--wsrep-on=ON", "--wsrep-provider=/usr/lib/galera/libgalera_smm.so", "--wsrep-cluster-address=gcomm://"+join,
			"--wsrep-node-address="+own, "--wsrep-node-incoming-address=127.0.0.1", "--wsrep-sst-receive-address="+testport.Reserve(t),
			"--wsrep-provider-options=gcache.size=32M;gmcast.listen_addr=tcp://"+own+";ist.recv_addr="+testport.Reserve(t))}
	}
	first := testport.Reserve(t)
	return node(first, ""), node(testport.Reserve(t), first)
}

func TestGalera(t *testing.T) {
	one, two := startGalera(t)
	one.inBothModes(t, func(t *testing.T, one database) { checkGalera(t, one, two) })
}

func checkGalera(t *testing.T, one, two database) {
	for name, check := range map[string]func(*testing.T, *shop){
		"outcomes": checkEveryOutcomeFences, "interleaved holders": checkInterleavedHolders, "change before begin": checkChangeBeforeBegin,
		"several names": checkSeveralNames, "successor waits": checkSuccessorWaits, "once": checkOnce, "once in parallel": checkOnceInParallel,
		"ended early": checkEndedEarly, "DDL": checkDDLInMySQL, "check": checkCheck, "check waits": checkCheckWaits,
		"autocommit off": checkAutocommitOff, "no right to create": checkNoRightToCreate, "names": checkNames, "remembered token": checkRememberedToken,
		"new names": checkNewNames, "all locks of a hold": checkAllLocksOfAHold,
	} {
		t.Run("one node/"+name, func(t *testing.T) { check(t, one.open(t)) })
	}
	t.Run("two nodes", func(t *testing.T) {
		s, other := one.open(t), connect(t, two.driver, two.source)
		_, err := other.Exec("CREATE TABLE traffic (id SERIAL PRIMARY KEY, n INT)") // returns when this node has all tables
		must(t, err)
		successor := s.newDB(other)
		holders := []txFunc{s.Tx, checked(s.pool, s.DB, sql.LevelDefault)}
		for round := range int64(100) {
			token := 2*round + 1
			thaw := s.freezeIn(holders[round%2], "a", token)
			_, err := other.Exec("INSERT INTO traffic (n) SELECT seq FROM seq_1_to_5000") // delays the new token on the first node
			must(t, err)
			must(t, successor.Tx(s.ctx, "a", token+1, func(tx *sql.Tx) error {
				if err := thaw(); err == nil || errors.Is(err, fence.ErrTxEnded) || errors.Is(err, fence.ErrOutcomeUnknown) {
					t.Errorf("round %d: after its successor began, the old holder gets %v", round, err)
				}
				return nil
			}))
			s.await(fmt.Sprint("SELECT count(*) FROM raftlock_fences WHERE token > ", token))
			_, err = other.Exec("TRUNCATE traffic")
			must(t, err)
		}
		s.wantRows("orders", 0)
	})
	t.Run("no lost update", func(t *testing.T) {
		s, other := one.open(t), connect(t, two.driver, two.source)
		_, err := other.Exec("DROP TABLE IF EXISTS traffic") // returns when this node has all tables
		must(t, err)
		checkHoldersOnTwoNodes(t, s, [2]*fence.DB{s.DB, s.newDB(other)})
	})
}

// checkHoldersOnTwoNodes has each holder count the orders once, and place further ones until it is overtaken.
func checkHoldersOnTwoNodes(t *testing.T, s *shop, nodes [2]*fence.DB) {
	previous := func() error { return fence.ErrStale }
	for token := int64(1); token <= 200; token++ {
		var n int64
		db := nodes[token%2]
		must(t, db.Tx(s.ctx, "a", token, func(tx *sql.Tx) error { return tx.QueryRow("SELECT count(*) FROM orders").Scan(&n) }))
		wantErr(t, previous(), fence.ErrStale)
		previous = s.background(func() error {
			for {
				if err := db.Tx(s.ctx, "a", token, order(n)); err == nil {
					n++
				} else if !strings.Contains(err.Error(), "Error 1213") {
					return err
				}
			}
		})
	}
	must(t, s.Tx(s.ctx, "a", realToken, nothing))
	wantErr(t, previous(), fence.ErrStale)
	if distinct := s.number("SELECT count(DISTINCT n) FROM orders"); distinct == 0 {
		t.Error("no order was placed")
	} else {
		s.wantRows("orders", distinct)
	}
}
