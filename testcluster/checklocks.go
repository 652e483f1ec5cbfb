package testcluster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/testutil/lockcheck"
)

const nothingCompared = "CheckLocks has seen no write that depends on a read, so it has checked only the order of locks. " +
	"The testing guide lists the statements that it understands"

// CheckLocks finds a wrong or missing lock, even if the two pieces of work never overlap, and also on
// SQLite. It fails the test in these cases, and names both source lines and both locks:
//
//   - A column of a row is read and then overwritten, twice, under locks that do not exclude each
//     other. A lock counts if the process has it from the read to the commit.
//   - The same happens once, and other work increments that column.
//   - Rows are counted or summed, or the last one is read, and then one is inserted, twice, under
//     locks that do not exclude each other.
//   - Two locks are nested in both orders, without a limit on either wait or a common outer lock.
//
// Atomic increments, version checks, row locks and serializable transactions need no lock. For other
// protections, use [WithExemptTables] or [WithExemptColumns]. CheckLocks sees the statements of
// [Process.OpenDB] and [Process.DialPostgreSQL], also inside or after WITH. It logs the writes that it
// could not judge, which go test -v shows. It does not check fencing tokens: the faults and your own
// checks do that.
func CheckLocks() ExploreOption {
	return func(c *exploreConfig) { c.checkLocks = true }
}

// WithExemptTables makes [CheckLocks] ignore the writes to these tables. Case and schema do not matter.
func WithExemptTables(tables ...string) ExploreOption {
	return func(c *exploreConfig) {
		for _, table := range tables {
			c.exempt = append(c.exempt, lockcheck.Exemption{Table: table})
		}
	}
}

// WithExemptColumns is like [WithExemptTables], but only for the updates of some columns. Use it where
// the last writer may win, as with the time of a login. CheckLocks cannot tell such a write from one
// whose value comes from the read.
func WithExemptColumns(table, column string, more ...string) ExploreOption {
	e := lockcheck.Exemption{Table: table, Columns: append([]string{column}, more...)}
	return func(c *exploreConfig) { c.exempt = append(c.exempt, e) }
}

// newCheckedSession returns nil without CheckLocks.
func (s *Scenario) newCheckedSession(driverName, dataSource string) *lockcheck.Session {
	if s.rows == nil {
		return nil
	}
	session := s.rows.NewSession()
	if !strings.Contains(driverName, "mysql") { // which loses updates at that level
		session.RepeatableRead = lockcheck.Snapshot
	}
	if strings.Contains(strings.ToLower(dataSource), "isolation=serializable") {
		session.Default = lockcheck.Serializable
	}
	return session
}

func (s *Scenario) checkStatements(session *lockcheck.Session, at step, done []lockcheck.Statement) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var by lockcheck.Caller
	if !at.site.minor && at.sql != "" { // no other step reads or writes for the service
		by = callerOf(at, session)
	}
	for _, st := range done {
		st.Foreign = at.site.minor
		s.failCheck(at.process, session.Run(st, by))
	}
	s.covered.compared = s.covered.compared || s.rows.Checked()
	for _, write := range s.rows.Unjudged() {
		s.covered.unjudged[write] = true
	}
}

// unjudgedWrites lists the writes for which a wrong lock would pass. It is "" if there are none.
func (c *coverage) unjudgedWrites() string {
	var lines []string
	for write := range c.unjudged {
		if write.Table != "" {
			write.Why += fmt.Sprintf(", in the table %q", write.Table)
		}
		lines = append(lines, "\n\t"+write.Site+": "+write.Why)
	}
	if lines == nil {
		return ""
	}
	slices.Sort(lines)
	return "CheckLocks could not judge these writes, so check their locks with an invariant:" + strings.Join(lines, "")
}

// callerOf needs the scenario's mutex.
func callerOf(at step, session *lockcheck.Session) lockcheck.Caller {
	by := lockcheck.Caller{Process: at.process.name, Goroutine: session.Goroutine(), Site: at.site.place(), Now: time.Now()}
	if by.Goroutine == "" { // once for each transaction, because it takes a stack trace
		by.Goroutine = ownGoroutine()
	}
	by.Own = checkedOf(at.under)
	for _, g := range at.process.held {
		if g.goroutine == by.Goroutine && slices.Contains(at.grants, g) {
			by.Own = append(by.Own, g.checked)
		}
	}
	by.Held = append(checkedOf(at.process.held), by.Own...)
	return by
}

func checkedOf(grants []*lockGrant) (all []*lockcheck.Grant) {
	for _, g := range grants {
		all = append(all, g.checked)
	}
	return all
}

// forgetReads says that the caller's goroutine begins other work.
func (s *Scenario) forgetReads() {
	if s.rows == nil {
		return
	}
	goroutine := ownGoroutine()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rows.Forget(goroutine)
}

func (s *Scenario) checkNesting(call *lockCall) {
	if call.isLimited() || call.ctx.Err() != nil {
		return
	}
	holds := diagnostics.HoldsOf(call.ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, outer := range s.liveGrants() {
		if outer.process != call.process {
			continue
		}
		n := lockcheck.Nesting{Outer: outer.checked, Inner: call.checked, Held: checkedOf(call.process.held)}
		if outer.isIn(holds) {
			s.failCheck(call.process, s.order.Add(n))
		} else if outer.goroutine == call.goroutine {
			outer.nestings = append(outer.nestings, n)
		}
	}
}

// checkRelease also forgets the earlier grants of the lock that have expired, which need no release.
func (s *Scenario) checkRelease(p *Process, req *client.ReleaseRequest) {
	if s.rows == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	released := p.grants[req.Version]
	if released == nil || released.LockID != req.LockID {
		return
	}
	released.checked.Released = true
	p.held = slices.DeleteFunc(p.held, func(g *lockGrant) bool {
		return g.token == req.Version || g.LockID == req.LockID && g.expires.Before(time.Now())
	})
	if released.nestings != nil && released.goroutine == ownGoroutine() {
		for _, n := range released.nestings {
			s.failCheck(p, s.order.Add(n))
		}
	}
	released.nestings = nil
}

// failCheck reports the first mistake of a run. err may be nil. s.mu is held.
func (s *Scenario) failCheck(p *Process, err error) {
	if err == nil || s.t.Failed() || !s.pulse.running.Load() {
		return
	}
	s.timeline.add(event{level: violationLevel, who: p.name, text: "FAILS CheckLocks"})
	s.t.Errorf("testcluster: CheckLocks: %v", err)
}
