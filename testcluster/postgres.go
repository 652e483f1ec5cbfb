package testcluster

import (
	"context"
	"net"
	"time"
)

// DialPostgreSQL connects the process to a real PostgreSQL server. It is for pgx and pgxpool, which
// do not use database/sql:
//
//	config, err := pgxpool.ParseConfig(source)
//	config.ConnConfig.DialFunc = p.DialPostgreSQL
//	pool, err := pgxpool.NewWithConfig(ctx, config)
//	defer pool.Close()
//
// The rules of [Process.OpenDB] apply. Each statement or batch is a step, and so are the beginning and
// the commit of a transaction. A socket does not see the caller's context, so the timeline shows a
// lock of the step's process instead.
//
// The connection declines TLS, so sslmode must not require it.
//
// LISTEN works, and is no step. A notification arrives at the instant of its commit, or within a
// second if its sender has a pool from sql.Open. A frozen process gets it when it wakes. [FaultCut]
// breaks the connections that listen, and each further one until the cut ends, so their notifications
// are lost. If the process returns an error after that, it is restarted, even without [WithRestarts].
func (p *Process) DialPostgreSQL(_ context.Context, network, address string) (net.Conn, error) {
	s := p.scenario
	s.mu.Lock()
	if p.dialer == nil {
		dialer := s.sessions.NewDialer(p.poolOwner("pgx", "", true))
		if !p.dead() {
			s.exits.Go(func() { p.disconnectAtEnd(dialer) })
		}
		p.dialer = dialer
	}
	dialer := p.dialer
	s.mu.Unlock()
	return dialer.Dial(network, address)
}

// PostgreSQLDialer returns [Process.DialPostgreSQL] in the form that lib/pq takes:
//
//	listener := pq.NewDialListener(p.PostgreSQLDialer(), source, time.Second, time.Minute, nil)
//	defer listener.Close()
func (p *Process) PostgreSQLDialer() PostgreSQLDialer { return PostgreSQLDialer{p} }

// A PostgreSQLDialer implements the interface Dialer of lib/pq.
type PostgreSQLDialer struct{ process *Process }

// Dial calls [Process.DialPostgreSQL].
func (d PostgreSQLDialer) Dial(network, address string) (net.Conn, error) {
	return d.process.DialPostgreSQL(context.Background(), network, address)
}

// DialTimeout is like Dial, which takes no virtual time.
func (d PostgreSQLDialer) DialTimeout(network, address string, _ time.Duration) (net.Conn, error) {
	return d.Dial(network, address)
}

// losesListener reports whether the process is cut off.
func (p *Process) losesListener() bool {
	p.scenario.mu.Lock()
	defer p.scenario.mu.Unlock()
	cut := p.fault != nil && p.fault.kind == FaultCut
	p.storeFailed = p.storeFailed || cut
	return cut
}
