package fence

import (
	"strings"
	"testing"
)

func samples(*testing.T) map[string][]byte {
	files := map[string][]byte{}
	for _, dialect := range []Dialect{PostgreSQL, MySQL, SQLite} {
		files[strings.ToLower(dialect.String())+".sql"] = []byte(orPanic(Schema(dialect)))
	}
	return files
}
