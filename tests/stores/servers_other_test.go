//go:build !linux

package stores_test

import "testing"

func startPostgreSQL(t testing.TB) string {
	t.Skip("needs Debian's PostgreSQL")
	return ""
}

func startMariaDB(t testing.TB) string {
	t.Skip("needs Debian's MariaDB")
	return ""
}

func startMySQL(t testing.TB) string {
	t.Skip("needs Linux")
	return ""
}
