// Package dbsupport recognizes servers that speak the protocol of PostgreSQL or MySQL, but on which a
// transaction's locks do not stop all other writers. Packages fence and arbiter refuse them. It imports only
// the standard library.
package dbsupport

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
)

// ErrUnsupported is wrapped by each refusal. A retry on the same server fails too.
var ErrUnsupported = errors.New("unsupported database")

// ErrSeveralPrimaries is the refusal of a server for which [SeveralPrimaries] is true.
var ErrSeveralPrimaries = fmt.Errorf("%w: MySQL Group Replication with several primaries, where a lock counts only on its own server;"+
	" switch the group to single-primary mode, and connect to its primary", ErrUnsupported)

const (
	// MySQLVariables is the list, in SQL, of the variables that [CheckMySQL] needs.
	MySQLVariables = `'version', '` + tidbVariable + `', '` + SinglePrimary + `', '` + groupName + `'`
	// SinglePrimary is a variable that MySQL has if the plugin for Group Replication is loaded.
	SinglePrimary = "group_replication_single_primary_mode"
	// SeveralPrimaries is a condition for a server that has that variable. A group can change its mode while it runs.
	SeveralPrimaries = `(NOT @@GLOBAL.` + SinglePrimary + ` AND COALESCE(@@GLOBAL.` + groupName + `, '') <> '')`

	groupName    = "group_replication_group_name"
	tidbVariable = "tidb_enable_noop_functions" // TiDB's version can be configured
)

// CheckMySQL returns an error that names the product, if that is not supported. It takes the result of SHOW VARIABLES.
func CheckMySQL(variables map[string]string) error {
	version := strings.ToLower(variables["version"])
	_, hasTiDBVariable := variables[tidbVariable]
	switch {
	case hasTiDBVariable || strings.Contains(version, "tidb"):
		return refuse("TiDB")
	case strings.Contains(version, "vitess"):
		return refuse("Vitess")
	case strings.Contains(version, "-ndb-") || strings.Contains(version, "-cluster"):
		return refuse("MySQL NDB Cluster")
	case variables[SinglePrimary] == "OFF" && variables[groupName] != "":
		return ErrSeveralPrimaries
	}
	return nil
}

func refuse(product string) error {
	return fmt.Errorf("%w: %s, where raftlock cannot rely on a transaction's locks; use PostgreSQL, MySQL, MariaDB or SQLite", ErrUnsupported, product)
}

// ScanVariables reads and closes the result of SHOW VARIABLES.
func ScanVariables(rows *sql.Rows) (map[string]string, error) {
	defer rows.Close()
	variables := map[string]string{}
	for rows.Next() {
		var name string
		var value []byte // may be NULL
		if err := rows.Scan(&name, &value); err != nil {
			return nil, err
		}
		variables[name] = string(value)
	}
	return variables, rows.Err()
}
