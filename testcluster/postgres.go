package testcluster

import (
	"context"
	"net"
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
// The connection declines TLS, so sslmode must not require it. LISTEN returns an error.
func (p *Process) DialPostgreSQL(_ context.Context, network, address string) (net.Conn, error) {
	s := p.scenario
	s.mu.Lock()
	if p.dialer == nil && !p.dead() {
		dialer := s.sessions.NewDialer(p.poolOwner("pgx", ""))
		s.exits.Go(func() { p.disconnectAtEnd(dialer) })
		p.dialer = dialer
	}
	dialer := p.dialer
	s.mu.Unlock()
	if dialer == nil {
		p.delay(stepLatency) // a retry loop must let virtual time pass
		return nil, errDead
	}
	return dialer.Dial(network, address)
}
