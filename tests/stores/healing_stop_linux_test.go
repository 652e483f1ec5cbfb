package stores_test

import (
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// stopRows stop the only instance in order, but with no more time than Docker gives it.
var stopRows = []healingRow{
	{"the only machine reboots, and PostgreSQL stops first", false, func(f *fleet) { rebootInOrder(f, ownPostgreSQL) }},
	{"the only machine reboots, and MariaDB stops first", false, func(f *fleet) { rebootInOrder(f, ownMariaDB) }},
	{"the only instance stops while a lock is held", false, stopWhileHeld},
}

// ownPostgreSQL gives the fleet a server of its own, which is not running yet. Its stops are clean ones.
func ownPostgreSQL(f *fleet) (start, stop func()) {
	s := newServer(f.t)
	s.run(postgresBin+"initdb", "--no-sync", "--no-locale", "-E", "UTF8", "-A", "trust", "-U", "postgres", "data")
	f.useServer(socketOfPostgreSQL("host=" + s.dir))
	start = func() {
		s.start(s.command(postgresBin+"postgres", "-D", "data", "-h", "", "-k", s.dir), syscall.SIGINT, connect(f.t, "postgres", f.source()).Ping)
	}
	return start, func() { s.run(postgresBin+"pg_ctl", "stop", "-D", "data", "-m", "fast") }
}

// ownMariaDB is ownPostgreSQL for a MariaDB that syncs its commits, as it does by default.
func ownMariaDB(f *fleet) (start, stop func()) {
	s := newServer(f.t)
	s.run("/usr/bin/mariadb-install-db", "--no-defaults", "--datadir="+s.dir+"/data", "--force", "--auth-root-authentication-method=normal", "--skip-test-db")
	f.driver, f.dbName = "mysql", "shop"
	f.useServer(filepath.Join(s.dir, "socket"))
	start = func() {
		s.serveShop("/usr/sbin/mariadbd", "--innodb-flush-log-at-trx-commit=1", "--pid-file="+s.dir+"/pid")
	}
	return start, func() {
		execAll(f.t, connect(f.t, "mysql", f.source()), "SHUTDOWN")
		f.await("MariaDB ends", func() bool {
			_, err := os.Stat(s.dir + "/pid")
			return err != nil
		})
	}
}

// stopInTime stops an instance as Docker does.
func (f *fleet) stopInTime(p *pod) {
	f.t.Helper()
	signalled := time.Now()
	f.signal(syscall.SIGTERM, p)
	f.awaitExit(p)
	f.report("the instance exits", p.endedAt.Sub(signalled), 10*time.Second)
}

func rebootInOrder(f *fleet, ownServer func(*fleet) (start, stop func())) {
	startServer, stopServer := ownServer(f)
	startServer()
	m := f.newMachine(newHost(f.t))
	p := f.startOnEach(m)[0]
	f.ask("once", "returned", p)
	for _, outage := range []time.Duration{0, 10 * time.Second} {
		stopServer()
		<-time.After(outage)
		f.stopInTime(p)
		m.reboot()
		m.lose("tmp")
		startServer()
		begun := time.Now()
		p = m.start()
		f.serves(p, "the machine has rebooted", begun, 3*time.Second)
	}
	if f.ask("once", "returned", p); len(f.events.all("ran", "once")) != 1 {
		f.t.Error("finished work has run again")
	}
	f.stopInTime(p) // before the test removes its machine and its server
}

// The next start is elsewhere, so it watches the record for 6 s.
func stopWhileHeld(f *fleet) {
	old := f.firstStart(1)[0]
	f.remote.tell("hold kept")
	f.awaitEvent(time.Time{}, f.remote.name, "holds", "kept")
	f.stopInTime(old)
	begun := time.Now()
	next := f.start(1)[0]
	f.serves(next, "the next start", begun, 10*time.Second)
	f.work(next)
	f.awaitWork(next)
}
