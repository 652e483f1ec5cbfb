package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/arbiter"
)

// relay forwards connections to PostgreSQL's socket.
type relay struct {
	address string
	epoch   atomic.Int32 // a change silences the open connections, like a host that has lost power
	frozen  atomic.Bool  // new connections are silent, too
}

func startRelay(t *testing.T, source string) *relay {
	_, dir, _ := strings.Cut(source, "host=")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	r := &relay{address: l.Addr().String()}
	var running sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); running.Wait() })
	forward := func(to, from net.Conn, epoch int32) {
		defer context.AfterFunc(t.Context(), func() { _ = from.Close() })()
		defer from.Close()
		for buffer := make([]byte, 32<<10); ; {
			n, err := from.Read(buffer)
			if r.epoch.Load() != epoch || r.frozen.Load() {
				<-t.Context().Done()
				return
			}
			if _, _ = to.Write(buffer[:n]); err != nil {
				_ = to.Close()
				return
			}
		}
	}
	running.Go(func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			out, err := net.Dial("unix", dir+"/.s.PGSQL.5432")
			if err != nil {
				_ = in.Close()
				continue
			}
			epoch := r.epoch.Load()
			running.Go(func() { forward(in, out, epoch) })
			running.Go(func() { forward(out, in, epoch) })
		}
	})
	return r
}

func wantTimeout(t *testing.T, store arbiter.Store) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, _, err := store.Load(ctx)
	if !errors.Is(err, os.ErrDeadlineExceeded) { // bun's driver puts the deadline on its socket
		wantErr(t, err, context.DeadlineExceeded)
	}
}

// checkArbiterFailover wants each silence to fail a call, and the first call after it to succeed.
func checkArbiterFailover(t *testing.T, driver, source string) {
	r := startRelay(t, source)
	store := closing(t, arbiter.OpenSQL(driver, "postgres://postgres@"+r.address+"/postgres?sslmode=disable&client_encoding=UTF8", "failover"))
	renewRecord(t, store)
	r.epoch.Add(1)
	wantTimeout(t, store)
	renewRecord(t, store)

	r.frozen.Store(true)
	for range 3 { // the open connection, and two logins
		wantTimeout(t, store)
	}
	r.epoch.Add(1)
	r.frozen.Store(false)
	renewRecord(t, store)
}

func checkArbiterConnections(t *testing.T, d database) {
	admin := connect(t, d.driver, d.source)
	renewRecord(t, closing(t, arbiter.OpenSQL(d.driver, d.source, "billing")))
	execAll(t, admin, "CREATE ROLE service", "GRANT ALL ON raftlock_arbiter TO service")
	for _, driver := range []string{"pgx", "postgres", "pg"} {
		t.Run("failover/"+driver, func(t *testing.T) { checkArbiterFailover(t, driver, d.source) })
	}
	t.Run("one connection, until Close", func(t *testing.T) {
		execAll(t, admin, "CREATE USER modest IN ROLE service CONNECTION LIMIT 1")
		store := closing(t, arbiter.OpenSQL(d.driver, d.source+" user=modest", "billing"))
		application := connect(t, d.driver, d.source+" user=modest")
		for range 3 {
			renewRecord(t, store)
			wantErr(t, store.Swap(t.Context(), "", []byte("second")), arbiter.ErrConflict)
			wantText(t, application.Ping(), "too many connections")
		}
		must(t, store.(io.Closer).Close())
		for deadline := time.Now().Add(patience); application.Ping() != nil; time.Sleep(10 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatal("Close has not freed the connection")
			}
		}
	})
	t.Run("rotated credentials", func(t *testing.T) {
		var user atomic.Value
		services := filepath.Join(t.TempDir(), "services")
		login := func(name string) {
			execAll(t, admin, "CREATE USER "+name+" IN ROLE service")
			user.Store(name)
			must(t, os.WriteFile(services, []byte("[billing]\nuser="+name+"\n"), 0o600))
		}
		login("v1")
		connector := connectorFunc{admin.Driver(), func() string { return d.source + " user=" + user.Load().(string) }}
		pool := sql.OpenDB(connector)
		defer pool.Close()
		stores := []arbiter.Store{
			arbiter.OpenSQL(d.driver, strings.Replace(d.source, "user=postgres", "service=billing servicefile="+services, 1), "billing"),
			arbiter.OpenSQLConnector(connector, "billing"), arbiter.SQL(pool, d.dialect, "billing"),
		}
		for _, store := range stores {
			renewRecord(t, closing(t, store))
		}
		login("v2")
		execAll(t, admin, "DROP USER v1")
		for _, store := range stores {
			_, _, err := store.Load(t.Context())
			wantText(t, err, "42501")
			renewRecord(t, store)
		}
	})
}
