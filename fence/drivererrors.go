package fence

import (
	"database/sql"
	"database/sql/driver"
	"errors"
	"net"
	"strings"
)

// isTransient reports whether err is a conflict or a dead pooled connection.
func isTransient(err error) bool { return errors.Is(err, driver.ErrBadConn) || isConflict(err) }

// isReset reports whether an open connection has broken. Unlike after driver.ErrBadConn, database/sql
// does not try another one then, because the statement may have run.
func isReset(err error) bool {
	if err != nil && hasText(err, "invalid connection") { // MySQL's driver only logs the cause
		return true
	}
	failed, ok := errors.AsType[*net.OpError](err)
	return ok && failed.Op != "dial" && !failed.Timeout()
}

// isConflict reports whether err is a serialization failure or a deadlock.
func isConflict(err error) bool {
	return hasState(err, "40001") || hasState(err, "40P01") || hasText(err, "Error 1213") || hasText(err, "Error 1020")
}

// isLocked reports whether NOWAIT has found a lock, in MariaDB or MySQL.
func isLocked(err error) bool { return hasText(err, "Error 1205") || hasText(err, "Error 3572") }

// isLockTimeout reports whether PostgreSQL's lock_timeout or statement_timeout has ended a statement.
func isLockTimeout(err error) bool { return hasState(err, "55P03") || hasState(err, "57014") }

// isDuplicate reports whether a key exists already in MySQL.
func isDuplicate(err error) bool { return hasText(err, "Error 1062") }

func isGuardGone(err error) bool {
	return errors.Is(err, sql.ErrTxDone) || hasState(err, "34000") || hasText(err, "Error 1305") || hasText(err, "no such savepoint")
}

// isAborted reports whether an earlier statement has failed in PostgreSQL, which then accepts only a rollback.
func isAborted(err error) bool { return hasState(err, "25P02") }

// isRefusedCommit reports whether the database has answered that it did not commit: because of a
// conflict, a deferred constraint or trigger, or SQLite's lock.
func isRefusedCommit(err error) bool {
	return isConflict(err) || hasState(err, "23") || hasState(err, "P0") || hasText(err, "constraint failed") || hasText(err, "database is locked")
}

// isCreateConflict reports whether somebody else was creating the table. IF NOT EXISTS is not atomic in PostgreSQL.
func isCreateConflict(err error) bool {
	return hasState(err, "23505") || hasState(err, "42P07") || hasState(err, "42710") || hasText(err, "database is locked")
}

func isDenied(err error) bool { return hasState(err, "42501") || hasText(err, "Error 1142") }

func isMissingTable(err error) bool {
	return hasState(err, "42P01") || hasText(err, "Error 1146") || hasText(err, "no such table")
}

// hasState reads the errors of PostgreSQL's drivers. state is a SQLSTATE or its class.
func hasState(err error, state string) bool {
	var coded interface{ SQLState() string }
	if errors.As(err, &coded) {
		return strings.HasPrefix(coded.SQLState(), state)
	}
	var fields interface{ Field(code byte) string } // bun's pgdriver
	return errors.As(err, &fields) && strings.HasPrefix(fields.Field('C'), state)
}

// hasText reads the errors of the other drivers, which have no method in common.
func hasText(err error, text string) bool { return strings.Contains(err.Error(), text) }
