package lockcheck_test

import (
	"database/sql"
	"database/sql/driver"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/testutil/lockcheck"
)

// work runs a script as one process. Its lines are SQL, or one of "lock a", "share a", "release",
// "sleep" and "forget". A line with "none: " in front returns and changes no row. One with
// "fence: " is a library's.
func work(rows *lockcheck.Rows, process, script string) error {
	session := rows.NewSession()
	session.RepeatableRead = lockcheck.Snapshot
	by := lockcheck.Caller{Process: process, Goroutine: process}
	defer rows.Forget(process)
	for i, line := range strings.Split(script, "|") {
		by.Site = fmt.Sprint("line", i+1)
		switch verb, name, _ := strings.Cut(line, " "); verb {
		case "lock", "share":
			by.Held = append(by.Held, grant(verb, name))
		case "release":
			by.Held[0].Released, by.Held = true, by.Held[1:]
		case "sleep":
			by.Now = by.Now.Add(time.Minute)
		case "forget":
			rows.Forget(process)
		default:
			text, none := strings.CutPrefix(line, "none: ")
			text, foreign := strings.CutPrefix(text, "fence: ")
			st := lockcheck.Statement{SQL: text, Foreign: foreign, Rows: 1, Args: []driver.NamedValue{{Value: new(5)}, {Name: "id", Value: sql.NullInt32{Int32: 7, Valid: true}}}}
			if none {
				st.Rows = 0
			}
			by.Own = by.Held
			if err := session.Run(st, by); err != nil {
				return err
			}
		}
	}
	return nil
}

func grant(verb, name string) *lockcheck.Grant {
	g := &lockcheck.Grant{Name: name, Site: "here"}
	if verb == "share" {
		g.Share = command.Share{Weight: 1, Limit: 10}
	}
	return g
}

// inTurn runs each script as another process. One script runs twice.
func inTurn(rows *lockcheck.Rows, scripts []string) error {
	if len(scripts) == 1 {
		scripts = append(scripts, scripts[0])
	}
	for i, script := range scripts {
		if err := work(rows, fmt.Sprint("p", i+1), script); err != nil {
			return err
		}
	}
	return nil
}

const (
	get    = "SELECT n FROM t WHERE id = 7"
	set    = "UPDATE t SET n = $1 WHERE id = $2"
	getSet = get + "|" + set
	inTx   = "BEGIN|" + getSet + "|COMMIT"
	add    = "UPDATE t SET n = n + 1 WHERE id = 7"
	number = "SELECT coalesce(max(n), 0) + 1 FROM t WHERE owner = 'ada'|INSERT INTO t (owner, n) VALUES ('ada', $1)"
)

func stage(lock, from, to string) string {
	return fmt.Sprintf("lock %s|SELECT * FROM t WHERE state = '%s'|UPDATE t SET state = '%s', n = 1 WHERE id = 7", lock, from, to)
}

func TestRowsFindsMistakes(t *testing.T) {
	for told, scripts := range map[string][]string{
		`n of t where id = "7" is read and then overwritten`:     {"lock a|" + inTx, "lock b|" + inTx},
		`p1 reads at line2 and writes at line3, under "a" (take`: {"lock a|" + getSet, getSet},
		"p2 reads at line1 and writes at line2, without a lock":  {getSet},
		`"a" (shared, taken at here)`:                            {"share a|" + inTx},
		"which is released before the commit":                    {"lock a|BEGIN|" + getSet + "|release|COMMIT"},
		"which is taken after the read":                          {get + "|lock a|" + set},
		"p2 changes it at line1":                                 {"lock a|" + inTx, add},
		`under "sweeper"`:                                        {stage("a", "new", "paid"), stage("b", "paid", "new"), stage("sweeper", "new", "gone")},
		`the rows of t where owner = "ada" are read`:             {"lock a|" + number, "lock b|" + number},
	} {
		if err := inTurn(lockcheck.NewRows(nil), scripts); err == nil || !strings.Contains(err.Error(), told) {
			t.Errorf("%q: got %v, want %q", scripts, err, told)
		}
	}
}

func TestRowsUnderstandsStatements(t *testing.T) {
	for name, script := range map[string]string{
		"GORM": `SELECT * FROM "t" WHERE "t"."id" = $2 AND "t"."deleted_at" IS NULL ORDER BY "t"."id" LIMIT 1|` +
			`UPDATE "t" SET "deleted_at"=NULL,"n"=$1 WHERE "t"."deleted_at" IS NULL AND "id" = $2`,
		"sqlc":                "-- name: Get :one\n" + get + "|-- name: Set :exec\n/* ; */ UPDATE public.t SET n = $1::bigint WHERE (id = CAST($2 AS int));",
		"MySQL":               get + "|update `t` set `n` = ? where ? = `id`",
		"named":               get + "|UPDATE t SET n = -1 WHERE id IN (:id) RETURNING n",
		"subquery":            "SELECT COALESCE((SELECT n FROM t WHERE id = 7), 0)|" + set,
		"join":                "SELECT t.* FROM u JOIN t ON t.id = u.t WHERE u.name = 'it''s'|" + set,
		"upsert":              "none: " + get + "|INSERT INTO t (id, n) VALUES ($2, $1) ON CONFLICT (id) DO UPDATE SET n = excluded.n",
		"MySQL's upsert":      get + "|INSERT INTO t (n, id) VALUES (?, ?) ON DUPLICATE KEY UPDATE n = VALUES(n)",
		"token in the row":    get + "|UPDATE t SET n = $1, token = 3 WHERE id = 7 AND token <= 3",
		"version unchanged":   "lock b|SELECT n FROM t WHERE id = 7|release|lock c|UPDATE t SET n = $1, id = 7 WHERE id = 7",
		"row lock too late":   "BEGIN|" + get + "|SELECT id FROM t WHERE id = 7 FOR UPDATE|" + set + "|COMMIT",
		"row lock has ended":  get + " FOR UPDATE|BEGIN|" + set + "|COMMIT",
		"slow transaction":    "BEGIN|" + get + "|sleep|" + set + "|COMMIT",
		"slow work":           "lock b|" + get + "|sleep|" + set,
		"lock of a library":   "fence: BEGIN|fence: SELECT pg_advisory_xact_lock(1)|" + getSet + "|fence: COMMIT",
		"savepoint":           "BEGIN|" + getSet + "|ROLLBACK TO s|CLOSE c; COMMIT",
		"cast to an array":    get + "|UPDATE t SET n = $1::VARCHAR(100)[] WHERE id = 7",
		"after WITH":          get + "|WITH RECURSIVE a (x) AS (SELECT 1), b AS NOT MATERIALIZED (SELECT 2) " + set,
		"inside WITH":         get + "|WITH u AS (" + set + " RETURNING id) SELECT id FROM u",
		"beside a DELETE":     get + "|none: WITH u AS (" + set + "), d AS (DELETE FROM x) INSERT INTO y (a) SELECT a FROM z",
		"upsert inside WITH":  get + "|WITH u AS (INSERT INTO t (id, n) VALUES ($2, $1) ON CONFLICT (id) DO UPDATE SET n = $1 RETURNING *) SELECT 1 FROM u",
		"read beside a write": "WITH u AS (UPDATE x SET a = 1) " + getSet,
		"advisory unlock":     "SELECT pg_advisory_lock(1)|SELECT pg_advisory_unlock(1)|" + getSet,
	} {
		if inTurn(lockcheck.NewRows(nil), []string{"lock a|" + getSet, script}) == nil {
			t.Errorf("%s: the missing lock is not found", name)
		}
	}
}

func TestRowsPassesCorrectCode(t *testing.T) {
	const parent = "BEGIN|SELECT 1 FROM owners WHERE id = 1 FOR UPDATE|"
	for name, scripts := range map[string][]string{
		"one lock":              {"lock a|" + inTx},
		"common outer lock":     {"lock a|lock b|" + inTx, "lock a|lock c|" + inTx},
		"moved under both":      {"lock a|" + inTx, "lock a|lock b|" + inTx, "lock b|" + inTx},
		"read again under lock": {get + "|lock a|" + inTx},
		"other rows":            {getSet, "SELECT n FROM t|UPDATE t SET n = 1 WHERE id = 8"},
		"other columns":         {getSet, "SELECT m FROM t|UPDATE t SET m = 1 WHERE id = 7"},
		"read of another row":   {"SELECT n FROM t WHERE id = 8|" + set},
		"column not read":       {"SELECT m FROM t WHERE id = 7|" + set},
		"nothing found":         {"none: " + getSet},
		"nothing changed":       {get + "|none: " + set},
		"rolled back":           {"BEGIN|" + getSet + "|ROLLBACK|COMMIT"},
		"old read":              {get + "|sleep|" + set},
		"earlier request":       {get + "|forget|" + set},
		"read inside WITH":      {"WITH old AS (" + get + "), u AS (" + set + ") SELECT * FROM old"},
		"WITH changed nothing":  {get + "|none: WITH u AS (" + set + " RETURNING id) SELECT id FROM u"},
		"version inside WITH":   {get + "|WITH u AS (" + set + " AND n = 4) SELECT 1"},
		"row lock inside WITH":  {"BEGIN|WITH u AS (UPDATE t SET m = m WHERE id = 7) SELECT 1|" + getSet + "|COMMIT", add},
		"parent inside WITH":    {parent + getSet + "|COMMIT", "BEGIN|WITH p AS (SELECT 1 FROM owners WHERE id = 1 FOR UPDATE) " + add + "|COMMIT"},
		"WITH under one lock":   {"lock a|" + get + "|WITH u AS (" + set + ") SELECT 1"},
		"increments":            {get + "|" + add},
		"increment under lock":  {"lock a|" + inTx, "lock a|" + add},
		"version":               {get + "|UPDATE t SET n = $1, version = version + 1 WHERE id = 7 AND version = 3"},
		"newer version":         {get + "|UPDATE t SET n = $1, version = 4 WHERE id = 7 AND version < 4"},
		"xmin":                  {getSet + " AND xmin = 3"},
		"compare and swap":      {getSet + " AND n = 4"},
		"claim, then finish":    {get + "|" + set + " AND n IS NULL|" + set},
		"FOR UPDATE":            {"BEGIN|SELECT n FROM t FOR UPDATE SKIP LOCKED|" + set + "|COMMIT", add},
		"row lock by UPDATE":    {"BEGIN|UPDATE t SET m = m WHERE id = 7|" + getSet + "|COMMIT", add},
		"lock of a parent row":  {parent + getSet + "|COMMIT", parent + add + "|COMMIT", parent + getSet + "|COMMIT"},
		"advisory lock":         {"BEGIN|SELECT pg_advisory_xact_lock(1)|" + getSet + "|COMMIT"},
		"session lock":          {"SELECT GET_LOCK('a', 10)|" + getSet},
		"serializable":          {"BEGIN Serializable|" + getSet + "|COMMIT"},
		"SET TRANSACTION":       {"BEGIN|SET TRANSACTION ISOLATION LEVEL REPEATABLE READ|" + getSet + "|COMMIT"},
		"pipeline":              {stage("a", "new", "paid"), stage("b", "paid", "new"), stage("a", "new", "paid")},
		"timestamp":             {"SELECT * FROM t|UPDATE t SET updated_at = $1 WHERE id = 7"},
		"unknown rows":          {get + "|UPDATE t SET n = 1 WHERE m < 3|" + get + "|UPDATE t SET n = 1 WHERE m = 1 AND id IN (1, 2)"},
		"exempt":                {"SELECT n FROM audit|UPDATE audit SET n = 1"},
		"numbers under a lock":  {"lock a|" + number},
		"numbers of others":     {"lock a|" + number, "lock b|" + strings.ReplaceAll(number, "ada", "bob")},
		"unique index":          {number},
		"serializable numbers":  {"lock a|" + number, "BEGIN Serializable|" + number + "|COMMIT"},
		"insert after a lookup": {"lock a|SELECT n FROM t|INSERT INTO t (n) VALUES (1)", "lock b|SELECT n FROM t|INSERT INTO t (n) VALUES (1)"},
	} {
		if err := inTurn(lockcheck.NewRows([]lockcheck.Exemption{{Table: "public.Audit"}}), scripts); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRowsExemptsOnlyTheNamedColumns(t *testing.T) {
	exempt := []lockcheck.Exemption{{Table: "t", Columns: []string{"Last_Login"}}}
	for script, advice := range map[string]string{
		"SELECT * FROM t|UPDATE t SET last_login = $1 WHERE id = 7":        "",
		"SELECT * FROM t|UPDATE t SET last_login = $1, n = 1 WHERE id = 7": `WithExemptColumns("t", "n")`,
		"SELECT * FROM u|UPDATE u SET last_login = $1 WHERE id = 7":        `WithExemptColumns("u", "last_login")`,
		"share a|" + number: `WithExemptTables("t")`,
	} {
		err := inTurn(lockcheck.NewRows(exempt), []string{script})
		if (err == nil) != (advice == "") || !strings.Contains(fmt.Sprint(err), advice) {
			t.Errorf("%q: got %v, want the advice %q", script, err, advice)
		}
	}
}

func TestRowsListsWhatItCannotJudge(t *testing.T) {
	for text, want := range map[string]string{
		getSet + "|" + add + "|" + number:                      "",
		"UPDATE t SET at = now(), updated_at = f($1)":          "",
		"UPDATE t SET n = 1 WHERE n = 0 AND id IN (1, 2)":      "",
		"DELETE FROM audit|fence: DELETE FROM t":               "",
		"UPDATE t SET seen = $1 WHERE id < 3":                  "",
		"CREATE TABLE t (n INT)|COPY t TO STDOUT":              "",
		"DELETE FROM public.t WHERE id = 7":                    "t: DELETE",
		"TRUNCATE TABLE t":                                     "t: TRUNCATE",
		"MERGE INTO t USING u ON true":                         "t: MERGE",
		"CALL pay($1)":                                         ": a procedure",
		"REPLACE INTO t (n) VALUES (1)":                        "t: an insert that skips or replaces an existing row",
		"INSERT INTO t (n) VALUES (1) ON CONFLICT DO NOTHING":  "t: an insert that skips or replaces an existing row",
		"INSERT INTO t VALUES (1)":                             "t: an insert without a list of columns",
		"UPDATE t SET n = lower($1) WHERE id = 7":              "t: an update that computes n in SQL",
		"UPDATE t SET n = COALESCE($1, n) WHERE id = 7":        "t: an update that computes n in SQL",
		"UPDATE ONLY t SET n = CASE WHEN $1 THEN 1 ELSE n END": "t: an update that computes n in SQL",
		"UPDATE t SET n = COALESCE(n, 0) + $1 WHERE id = 7":    "",
		"UPDATE t SET (n) = (1) WHERE id = 7":                  "t: an update that computes n in SQL",
		"WITH c AS (SELECT 1) UPDATE t SET n = 1 FROM c":       "t: an update whose rows no equality identifies",
		"WITH d AS (DELETE FROM u) INSERT INTO t SELECT 1":     "u: DELETE, t: INSERT … SELECT",
	} {
		rows := lockcheck.NewRows([]lockcheck.Exemption{{Table: "audit"}, {Table: "t", Columns: []string{"seen"}}})
		err := work(rows, "p1", text)
		var got []string
		for _, u := range rows.Unjudged() {
			got = append(got, u.Table+": "+u.Why)
		}
		if err != nil || strings.Join(got, ", ") != want {
			t.Errorf("%s: got %q and %v, want %q", text, got, err, want)
		}
	}
}

func TestRowsLeavesOneProcessToItsOwnMutex(t *testing.T) {
	rows := lockcheck.NewRows(nil)
	for range 2 {
		if err := work(rows, "p1", getSet); err != nil {
			t.Error(err)
		}
	}
	if !rows.Checked() {
		t.Error("no write was understood")
	}
}

// A database may accept any text, so none may cause a panic.
func FuzzRun(f *testing.F) {
	for _, text := range []string{getSet, number, "UPDATE", "WITH", "WITH a AS (), AS (WITH) INSERT", "INSERT VALUES ,", "INSERT UPDATE", "SELECT ( . ) . FROM", "update t set = where in and - and . . ."} {
		f.Add(text)
	}
	f.Fuzz(func(_ *testing.T, text string) {
		session := lockcheck.NewRows(nil).NewSession()
		for statement := range strings.SplitSeq(text, "|") {
			_ = session.Run(lockcheck.Statement{SQL: statement, Rows: 1}, lockcheck.Caller{})
		}
	})
}
