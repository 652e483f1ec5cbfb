package stores_test

import (
	"flag"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

var costFor = flag.Duration("arbiter.cost", 0, "for how long TestArbiterCost measures each number of jobs")

// TestArbiterCost measures what three instances write to their database, and what that sends them. Each has a server of its own.
func TestArbiterCost(t *testing.T) {
	if *costFor == 0 {
		t.Skip("is a measurement: make arbiter-cost")
	}
	cfg := newFleetConfig(t)
	cfg.withoutJoin, cfg.grace, cfg.timed = true, defaultGrace, false
	runRows(t, cfg, []healingRow{
		{name: "WAL of PostgreSQL", run: func(f *fleet) {
			measureCost(f, func() (position int64) {
				f.query("SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint", &position)
				return position
			})
		}},
		{name: "binlog of MariaDB", run: func(f *fleet) {
			source := startMariaDBWith(f.t, "--log-bin=binlog", "--server-id=1", "--binlog-format=ROW")
			socket, name, _ := strings.Cut(strings.TrimPrefix(source, "root@unix("), ")/")
			f.driver, f.dbName = "mysql", name
			f.useServer(socket)
			measureCost(f, func() (position int64) {
				f.query("SHOW MASTER STATUS", new(string), &position, new(string), new(string))
				return position
			})
		}},
	})
}

func measureCost(f *fleet, logged func() int64) {
	sent := f.countSentBytes()
	worker := f.firstStart(3)[0]
	known := 0
	for _, c := range []struct {
		jobs int
		busy bool
	}{{0, false}, {50, true}, {500, false}, {500, true}} {
		for ; known < c.jobs; known += 50 {
			f.fillHistory(worker, known, known+50)
			f.ask("rest", "rests", worker)
		}
		if c.busy {
			worker.tell("job " + jobName(0)) // so each write has news
		}
		<-time.After(10 * time.Second) // for the arbiter to get the jobs
		if f.driver == "pgx" {
			execAll(f.t, connect(f.t, f.driver, f.source()), "VACUUM ANALYZE raftlock_arbiter") // or autovacuum would clean up after the previous load
		}
		before, position, sentBefore, begun := f.stored(), logged(), sent.Load(), time.Now()
		<-time.After(*costFor)
		after, written, days := f.stored(), logged()-position, time.Since(begun).Hours()/24
		f.t.Logf("%3d jobs, busy %5v: a record of %.1f KiB, %.0f renewals and %.0f MB of log a day, %.1f GB sent in 30 days", c.jobs, c.busy,
			float64(after.size)/1024, float64(after.Record.Sequence-before.Record.Sequence)/days, float64(written)/1e6/days, float64(sent.Load()-sentBefore)/1e9/days*30)
		f.ask("rest", "rests", worker)
	}
}

// countSentBytes counts what the server sends to the instances that start from now on.
func (f *fleet) countSentBytes() *atomic.Int64 {
	server, counter := f.socket, filepath.Join(f.dir, "counter")
	l, err := net.Listen("unix", counter)
	must(f.t, err)
	sent := new(atomic.Int64)
	f.t.Cleanup(startProxy(meteredListener{l, sent}, "unix", server, func(net.Conn) func() flow { return func() flow { return passing } }))
	f.useServer(counter)
	f.socket = server // for the test's own queries
	return sent
}

type meteredListener struct {
	net.Listener
	sent *atomic.Int64
}

func (l meteredListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return meteredConn{conn, l.sent}, err
}

type meteredConn struct {
	net.Conn
	sent *atomic.Int64
}

func (c meteredConn) Write(p []byte) (int, error) {
	c.sent.Add(int64(len(p)))
	return c.Conn.Write(p)
}

func jobName(n int) string { return fmt.Sprintf("billing/send-invoices-%03d", n) }

// fillHistory starts jobs, and waits until each has the ten attempts that a job's history keeps.
func (f *fleet) fillHistory(p *pod, from, to int) {
	f.t.Helper()
	for n := from; n < to; n++ {
		p.tell("job " + jobName(n))
	}
	for n := from; n < to; n++ {
		f.await(jobName(n)+" has a full history", func() bool { return len(f.events.all("ran", jobName(n))) > 10 })
	}
}
