package fence

import (
	"fmt"
	"strings"
	"testing"
)

func samples(*testing.T) map[string][]byte {
	const insert = "INSERT INTO raftlock_fences (name, token) VALUES ('%s', %d);\n"
	files := map[string][]byte{"service.sql": fmt.Appendf(nil, insert, serviceRow("report"), serviceID("shop"))}
	for _, dialect := range []Dialect{PostgreSQL, MySQL, SQLite} {
		files[strings.ToLower(dialect.String())+".sql"] = []byte(orPanic(Schema(dialect)))
	}
	return files
}
