package stores_test

import (
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
)

const postgresBin = "/usr/lib/postgresql/*/bin/"

// replica is an asynchronous streaming replica of a fleet's PostgreSQL.
type replica struct {
	*server
	f           *fleet
	source      string
	replication atomic.Int32 // a flow
}

func (f *fleet) startReplica() *replica {
	r := &replica{server: newServer(f.t), f: f}
	r.source = "user=postgres dbname=postgres sslmode=disable host=" + r.dir
	execAll(f.t, connect(f.t, "postgres", f.source()), "ALTER SYSTEM SET wal_keep_size = '1GB'", "SELECT pg_reload_conf()") // other rows cause checkpoints
	l := listenAt(f.t, "127.0.0.1:0")
	f.t.Cleanup(startProxy(l, "unix", f.socket, func(net.Conn) func() flow {
		return func() flow { return flow(r.replication.Load()) }
	}))
	r.run(postgresBin+"pg_basebackup", "--no-sync", "--checkpoint=fast", "--write-recovery-conf", "-D", "data", "-d", "postgres://postgres@"+l.Addr().String())
	r.start(r.command(postgresBin+"postgres", "-D", "data", "--fsync=off", "-h", "", "-k", r.dir), syscall.SIGQUIT, connect(f.t, "postgres", r.source).Ping)
	return r
}

// fallBehind lets the replica catch up, and then stalls the replication.
func (r *replica) fallBehind() {
	var position string
	r.f.query("SELECT pg_current_wal_lsn()", &position)
	db := connect(r.t, "postgres", r.source)
	r.f.await("the replica catches up", func() (done bool) {
		must(r.t, db.QueryRow("SELECT pg_last_wal_replay_lsn() >= $1", position).Scan(&done))
		return done
	})
	r.replication.Store(int32(stalled))
}

// promote fails over, and returns the record before and after. No instance reaches the new primary yet.
func (r *replica) promote() (lost, left storedRecord) {
	setDatabase(reset, r.f.running...)
	lost = r.f.stored()
	r.run(postgresBin+"pg_ctl", "promote", "-D", "data", "--timeout=120")
	r.f.useServer(socketOfPostgreSQL(r.source))
	<-time.After(time.Second) // a stalled proxy has to see the reset
	return lost, r.f.stored()
}

// One of a pair takes over, and the failover loses that. The other then finds the mark that lets it
// go on alone, while the first still has a mandate, and never reaches the new primary.
func failOverPair(f *fleet) {
	replica := f.startReplica()
	voters := f.startAtWork(2)
	first, second := voters[0], voters[1]
	replica.fallBehind()
	setDatabase(stalled, second)
	shared := f.stored().Record.Generation
	heal := f.cutOff(first)
	cut := time.Now()
	f.await("the first takes over", func() bool { return f.stored().Record.Generation > shared })
	f.ask("probe", "probed", first)
	second.tell("probe")

	if lost, left := replica.promote(); left.Record.Generation >= lost.Record.Generation {
		f.t.Fatalf("the failover has not lost the takeover: %+v became %+v", lost, left)
	}
	promoted := time.Now()
	setDatabase(passing, second)
	served := f.awaitEvent(cut, second.name, "granted", "").at.Sub(promoted)
	if f.report("failover: the second is served", served, f.healTime()); served < f.grace {
		f.t.Error("the second has not waited for the mandate of the first")
	}
	f.awaitWork(second)
	heal()
	setDatabase(passing, first)
	f.settle()
	f.awaitWork(f.running...)
}

// One of three is cut off for longer than the grace period. After the failover, it is the first to
// reach the database, and finds the very record that it saw last.
func failOverOneOfThree(f *fleet) {
	replica := f.startReplica()
	voters := f.startAtWork(3)
	quorum, lone := voters[:2], voters[2]
	heal := f.cutOff(lone)
	setDatabase(stalled, quorum...)
	<-time.After(f.grace / 6) // for the lone one to read the last write
	replica.fallBehind()
	setDatabase(stalled, lone)
	setDatabase(passing, quorum...)
	cut := time.Now()
	lone.tell("probe")
	<-time.After(f.grace * 3 / 2)

	lost, left := replica.promote()
	if left.Record.Sequence >= lost.Record.Sequence {
		f.t.Fatalf("the failover has lost no renewal: %+v became %+v", lost, left)
	}
	setDatabase(passing, lone)
	<-time.After(f.grace / 3)
	setDatabase(passing, quorum...)
	f.keep(append(slices.Clone(quorum), f.remote)...)
	if got := f.events.find(cut, lone.name, "granted", ""); len(got) > 0 || f.stored().Record.Generation != lost.Record.Generation {
		f.t.Errorf("the lone instance has taken over, and was granted %v", got)
	}
	heal()
	f.awaitTolerance()
}
