package dbsupport

import (
	"errors"
	"strings"
	"testing"
)

// wantRefusal wants nil if product is empty.
func wantRefusal(t *testing.T, server any, err error, product string) {
	t.Helper()
	if errors.Is(err, ErrUnsupported) != (product != "") || err != nil && !strings.Contains(err.Error(), product) {
		t.Errorf("%v: got %v, want a refusal of %q", server, err, product)
	}
}

func TestCheckMySQL(t *testing.T) {
	for _, c := range []struct {
		variables map[string]string
		product   string
	}{
		{map[string]string{"version": "9.6.0"}, ""},
		{map[string]string{"version": "10.11.19-MariaDB-0+deb12u1-log"}, ""},
		{map[string]string{SinglePrimary: "OFF", groupName: ""}, ""},
		{map[string]string{SinglePrimary: "ON", groupName: "a"}, ""},
		{map[string]string{SinglePrimary: "OFF", groupName: "a"}, "several primaries"},
		{map[string]string{"version": "8.0.11-TiDB-v8.5.0"}, "TiDB"},
		{map[string]string{"version": "8.0.33", tidbVariable: "OFF"}, "TiDB"},
		{map[string]string{"version": "8.0.40-Vitess"}, "Vitess"},
		{map[string]string{"version": "5.7.9-vitess-12.0.0"}, "Vitess"},
		{map[string]string{"version": "8.4.3-cluster"}, "NDB"},
	} {
		wantRefusal(t, c.variables, CheckMySQL(c.variables), c.product)
	}
}

func TestCheckPostgres(t *testing.T) {
	for version, product := range map[string]string{
		"PostgreSQL 15.14 (Debian 15.14-0+deb12u1)": "",
		"PostgreSQL 15.12-YB-2025.1.0.0-b0":         "YugabyteDB",
		"CockroachDB CCL v25.2.0":                   "CockroachDB",
	} {
		answers := map[string]string{versionQuery: version} // the module tests/stores has the extensions
		wantRefusal(t, version, CheckPostgres(func(query string) (string, error) { return answers[query], nil }), product)
	}
}
