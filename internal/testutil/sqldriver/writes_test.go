package sqldriver

import "testing"

func TestMayWrite(t *testing.T) {
	for text, want := range map[string]bool{
		"":                                                false,
		"SELECT updated_at FROM t":                        false,
		"-- name: Update :one\nSELECT 1":                  false,
		"/* insert */ SELECT count(*) FROM t":             false,
		"SELECT 1 FROM t FOR NO KEY UPDATE":               false,
		"WITH a AS (SELECT 1) SELECT 2":                   false,
		"SET LOCAL x = 1; SAVEPOINT a":                    false,
		"SELECT book($1)":                                 true,
		"SELECT * FROM shop.book($1)":                     true,
		"INSERT INTO t VALUES (1) RETURNING id":           true,
		"WITH a AS (DELETE FROM t RETURNING id) SELECT 1": true,
		"SELECT 1; CREATE TABLE t (id int)":               true,
	} {
		if got := MayWrite(text); got != want {
			t.Errorf("MayWrite(%q) is %v, want %v", text, got, want)
		}
	}
}
