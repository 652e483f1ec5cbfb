package fence

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// postgresFreshSnapshots is true at the levels where each statement sees all earlier commits.
	postgresFreshSnapshots = `current_setting('transaction_isolation') LIKE 'read %'`
	postgresFixedSnapshot  = `SELECT (NOT ` + postgresFreshSnapshots + `)::int`
)

// postgres builds the SQL for one table of tokens. Its methods take names as SQL expressions.
//
// Two advisory locks belong to a name. Each transaction shares the token's lock, and a new token takes it
// exclusively. Those who bring a new token first take the queue's lock. FOR SHARE would write a multixact
// for each transaction.
type postgres struct {
	tokens, runs string
	oid          string
	limits       string // a condition that lowers the timeouts, and is true
}

func newPostgres(table string, idle time.Duration) *postgres {
	tokens, runs := quoteTables(table, `"`)
	return &postgres{tokens: tokens, runs: runs, oid: `'` + tokens + `'::regclass::oid::bigint`, limits: postgresLimits(idle)}
}

// postgresLimits lowers two timeouts for the transaction. The second ends a client that has stopped
// reading a result. It exists since version 12.
func postgresLimits(idle time.Duration) string {
	if idle == 0 {
		return "true"
	}
	return fmt.Sprintf(`num_nulls(`+
		`CASE WHEN current_setting(%[2]s)::interval NOT BETWEEN '1 ms' AND '%[1]d ms' THEN set_config(%[2]s, '%[1]d', true) END, `+
		`CASE WHEN current_setting(%[3]s, true)::int NOT BETWEEN 1 AND %[1]d THEN set_config(%[3]s, '%[1]d', true) END) >= 0`,
		roundUp(idle, time.Millisecond), `'idle_in_transaction_session_timeout'`, `'tcp_user_timeout'`)
}

func (p *postgres) tokenKey(name string) string {
	return `hashtextextended(` + name + `, ` + p.oid + `)`
}
func (p *postgres) queueKey(name string) string {
	return `hashtextextended(` + name + `, -` + p.oid + `)`
}

func (p *postgres) shareLock(name string) string {
	return `pg_advisory_xact_lock_shared(` + p.tokenKey(name) + `)`
}

// tryLocks is true if it has taken both locks. It does not wait.
func (p *postgres) tryLocks(name string) string {
	return `pg_try_advisory_xact_lock(` + p.queueKey(name) + `) AND pg_try_advisory_xact_lock(` + p.tokenKey(name) + `)`
}

// statements each return a row if CheckPgx uses them, because pgx has its own error for none.
func (p *postgres) statements() statements {
	const name, token = `$1::text`, `$2::bigint`
	turn := func(lock string) string { return `WITH turn AS (SELECT ` + p.limits + `, ` + lock + ` AS locked)` }
	stored := `COALESCE((SELECT token FROM ` + p.tokens + ` WHERE name = $1), 0)`
	return statements{
		schema: []string{
			createClosed(p.tokens, `(name TEXT COLLATE "C" PRIMARY KEY, token BIGINT NOT NULL)`),
			createClosed(p.runs, `(name TEXT COLLATE "C", due BIGINT, PRIMARY KEY (name, due))`),
		},
		probe:  `SELECT pg_backend_pid()`,
		noRuns: `SELECT due FROM ` + p.runs + ` WHERE name = ''`,
		read:   `SELECT ` + stored + ` WHERE pg_backend_pid() IS NOT NULL`,
		offer:  p.offer(name, token, stored, orRaise, ""),
		queue:  turn(`pg_advisory_xact_lock(`+p.queueKey(name)+`)`) + ` SELECT 1 FROM turn`,
		try:    turn(p.tryLocks(name)) + ` SELECT locked::int FROM turn`,
		store:  p.store(name, token),
		lock:   turn(p.shareLock(name)) + ` SELECT 1 FROM turn`,
		// Above READ COMMITTED, the snapshot is older than the lock. If the row has changed since, the INSERT fails with 40001.
		share: `WITH missing AS (INSERT INTO ` + p.tokens + ` (name, token) VALUES ($1, 0) ON CONFLICT DO NOTHING RETURNING token)` +
			` SELECT COALESCE((SELECT token FROM missing), ` + stored + `)`,
		record: `INSERT INTO ` + p.runs + ` (name, due) VALUES ($1, $2) ON CONFLICT DO NOTHING`,
		// A commit runs the query of an open WITH HOLD cursor. This one fails, so an early commit rolls back.
		guard:    `DECLARE raftlock_fence NO SCROLL CURSOR WITH HOLD FOR SELECT current_setting('fence: the function must not commit')`,
		unguard:  `CLOSE raftlock_fence`,
		service:  p.serviceStatements(),
		batch:    postgresBatches{p},
		postgres: p,
	}
}

// serviceStatements rely on the queue's lock, which all take who store a token. But offer has its snapshot from before
// that lock. So it stores only over the token that it has read, and the service is still the one that it has read.
func (p *postgres) serviceStatements() serviceStatements {
	const name, token, row, service = `{name}::text`, `{token}::bigint`, `{row}::text`, `{service}::bigint`
	const ifUnchanged = ` ON CONFLICT (name) DO UPDATE SET token = excluded.token WHERE f.token = (SELECT token FROM seen) RETURNING token`
	stored, claimed := p.signed(name, row, service), ` claimed AS (`+p.claim(row, service, 1)+`)`
	return serviceStatements{
		read:  newTemplate(PostgreSQL, `SELECT `+stored+` WHERE pg_backend_pid() IS NOT NULL`),
		offer: newTemplate(PostgreSQL, p.offer(name, token, stored, ifUnchanged, claimed+`,`)),
		store: newTemplate(PostgreSQL, `WITH raised AS (`+p.store(name, token)+`),`+claimed+` SELECT token FROM raised`),
	}
}

const orRaise = ` ON CONFLICT (name) DO UPDATE SET token = GREATEST(f.token, excluded.token) RETURNING token`

func (p *postgres) insert(name, token string) string {
	return `INSERT INTO ` + p.tokens + ` AS f (name, token) SELECT ` + name + `, ` + token
}

func (p *postgres) store(name, token string) string {
	return p.insert(name, token) + ` FROM pg_advisory_xact_lock(` + p.tokenKey(name) + `)` + orRaise
}

// offer takes the expression for the stored token, the end of its INSERT, and further queries for its WITH.
func (p *postgres) offer(name, token, stored, onConflict, more string) string {
	isNew := `token >= 0 AND token < ` + token + ` AND ` + postgresFreshSnapshots
	return `WITH seen AS (SELECT ` + stored + ` AS token),` +
		` raised AS (` + p.insert(name, token) + ` FROM seen WHERE CASE WHEN ` + isNew + ` THEN ` + p.tryLocks(name) + ` END` + onConflict + `),` + more +
		` stored AS (SELECT COALESCE((SELECT token FROM raised), token) AS token FROM seen),` +
		` turn AS (SELECT token, ` + p.limits + `, CASE WHEN token = ` + token + ` THEN ` + p.shareLock(name) + ` END FROM stored)` +
		` SELECT token FROM turn`
}

// signed is the stored token, as serviceStatements return it.
func (p *postgres) signed(name, row, service string) string {
	return `COALESCE((SELECT ` + signedToken(p.tokens, row, service, "") + ` FROM ` + p.tokens + ` t WHERE t.name = ` + name + `), 0)`
}

// claim writes the service's row if the query "raised" has stored so many tokens. It does not lock a row that is right already.
func (p *postgres) claim(row, service string, raised int) string {
	return p.insert(row, service) + ` WHERE (SELECT count(*) FROM raised) = ` + strconv.Itoa(raised) +
		` AND NOT EXISTS (SELECT FROM ` + p.tokens + ` WHERE name = ` + row + ` AND token = ` + service + `)` +
		` ON CONFLICT (name) DO UPDATE SET token = excluded.token`
}

// A script is several statements that PostgreSQL runs in one round trip. Its only result is the number of
// rows of the last statement. It can have no parameters, and its text must have no name, because tracers export it.
type script struct {
	statements []string
	rows       int64 // if it has succeeded
}

var errScriptRefused = errors.New("the driver has prepared a script")

// runScript sends the statements one by one once the server has refused a script. It does that
// if the script is prepared, as by a driver's wrapper that does not pass on ExecContext.
func (c call) runScript(ctx context.Context, r runner, s script) (succeeded bool, _ error) {
	together := !c.refusesScripts.Load()
	calls := s.statements
	if together {
		calls = []string{strings.Join(calls, "; ")}
	}
	var rows int64
	for _, text := range calls {
		result, err := r.ExecContext(ctx, text)
		if together && hasState(err, "42601") {
			c.refusesScripts.Store(true)
			return false, errScriptRefused
		}
		if rows, err = affected(result, err); err != nil {
			return false, err
		}
	}
	return rows == s.rows, nil
}

// nameArguments returns the placeholders for all names of the call, and their arguments.
func (c call) nameArguments() (placeholders []string, args []any) {
	for i, name := range c.names {
		placeholders, args = append(placeholders, fmt.Sprintf("$%d::text", i+1)), append(args, name)
	}
	return placeholders, args
}

// claimPostgres takes the locks of the names, stores a higher token for each, and guards the transaction.
// For Once, it inserts the run. It does not succeed if it would have to wait, or if the transaction's
// snapshot could miss the previous holder's last commit.
func (c call) claimPostgres(ctx context.Context, tx *transaction) (succeeded bool, _ error) {
	p := c.sql.postgres
	names, args := c.nameArguments()
	bind := func(value any, kind string) string {
		args = append(args, value)
		return fmt.Sprintf("$%d::%s", len(args), kind)
	}
	token, rows, want := bind(c.token, "bigint"), make([]string, len(names)), int64(len(names))
	var claims, isUnchanged string
	for i, name := range names {
		mayStore := postgresFreshSnapshots + ` AND ` + p.limits
		if c.service != "" { // as in offer
			row, service := bind(serviceRow(c.names[i]), "text"), bind(serviceID(c.service), "bigint")
			mayStore += ` AND ` + p.signed(name, row, service) + ` >= 0`
			claims += fmt.Sprintf(`, claimed_%d AS (%s)`, i, p.claim(row, service, len(names)))
			isUnchanged = ` AND f.token = (SELECT token FROM ` + p.tokens + ` WHERE name = f.name)`
		}
		rows[i] = `SELECT ` + name + `, ` + token + ` WHERE CASE WHEN ` + mayStore + ` THEN ` + p.tryLocks(name) + ` END`
	}
	text := `INSERT INTO ` + p.tokens + ` AS f (name, token) ` + strings.Join(rows, ` UNION ALL `) +
		` ON CONFLICT (name) DO UPDATE SET token = excluded.token WHERE f.token < excluded.token` + isUnchanged
	switch with := `WITH raised AS (` + text + ` RETURNING 1)` + claims; {
	case c.due != nil:
		text, want = with+` `+c.recordIf(names, bind(c.due.UnixNano(), "bigint"), `FROM raised`), 1
	case claims != "":
		text = with + ` SELECT FROM raised`
	}
	if got, err := affected(tx.ExecContext(ctx, text, args...)); err != nil || got != want {
		return false, err
	}
	_, err := tx.ExecContext(ctx, c.sql.guard)
	return err == nil, err
}

// admitPostgres guards the transaction, and does the work of the statements lock, share and record in it.
// The locks have a statement of their own, so that the next one reads what was committed during the wait.
// That statement leaves the names in settings of the transaction, where the script finds them.
func (c call) admitPostgres(ctx context.Context, tx *transaction) (succeeded bool, _ error) {
	p := c.sql.postgres
	names, args := c.nameArguments()
	locks := make([]string, len(names))
	for i, name := range names {
		setting := fmt.Sprintf(`'raftlock.name_%d'`, i)
		locks[i] = p.shareLock(`set_config(` + setting + `, ` + name + `, true)`)
		names[i] = `current_setting(` + setting + `)`
	}
	if _, err := tx.ExecContext(ctx, `SELECT `+p.limits+`, `+strings.Join(locks, `, `), args...); err != nil {
		return false, err
	}
	with := `WITH missing AS (INSERT INTO ` + p.tokens + ` (name, token) VALUES (` + strings.Join(names, `, 0), (`) + `, 0) ON CONFLICT DO NOTHING) `
	current := `FROM ` + p.tokens + ` WHERE name IN (` + strings.Join(names, `, `) + `) AND token = ` + strconv.FormatInt(c.token, 10)
	last, rows := `SELECT `+current, int64(len(names))
	if c.due != nil {
		last, rows = c.recordIf(names, strconv.FormatInt(c.due.UnixNano(), 10), current), 1
	}
	return c.runScript(ctx, tx, script{[]string{c.sql.guard, with + last}, rows})
}

// recordIf inserts the run if the clause from has a row for each name. names has the expressions for c.names.
func (c call) recordIf(names []string, due, from string) string {
	return fmt.Sprintf(`INSERT INTO %s (name, due) SELECT %s, %s WHERE (SELECT count(*) %s) = %d ON CONFLICT DO NOTHING`,
		c.sql.postgres.runs, names[slices.Index(c.names, c.name)], due, from, len(names))
}
