package stores_test

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"
)

var costFor = flag.Duration("arbiter.cost", 0, "for how long TestArbiterCost measures each number of jobs")

// TestArbiterCost measures what three instances write to their database. Each has a server of its own.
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
	worker := f.firstStart(3)[0]
	known := 0
	for _, jobs := range []int{0, 50, 500} {
		for ; known < jobs; known += 50 {
			f.fillHistory(worker, known, known+50)
			f.ask("rest", "rests", worker)
		}
		if jobs > 0 {
			worker.tell("job " + jobName(0)) // so each write has news
		}
		<-time.After(10 * time.Second) // for the record to get the jobs
		before, position, begun := f.stored(), logged(), time.Now()
		<-time.After(*costFor)
		after, written, days := f.stored(), logged()-position, time.Since(begun).Hours()/24
		f.t.Logf("%3d jobs: a record of %5.1f KiB, %.0f writes and %.0f MB a day",
			jobs, float64(after.size)/1024, float64(after.Record.Sequence-before.Record.Sequence)/days, float64(written)/1e6/days)
	}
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
