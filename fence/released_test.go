package fence

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/released"
)

func TestReleasedRowOfAServiceIsOurs(t *testing.T) {
	released.Each(t, "service.sql", func(t *testing.T, file string) {
		if ours := fmt.Sprintf("('%s', %d)", serviceRow("report"), serviceID("shop")); !strings.Contains(string(released.Read(t, file)), ours) {
			t.Errorf("we store %s", ours)
		}
	})
}

// CreateTable alters no table, so ours must have the columns of each release's. The module tests/stores runs those scripts.
func TestReleasedTablesHaveOurColumns(t *testing.T) {
	tables := regexp.MustCompile(`raftlock_fences\w*. \(name .*?(NOT NULL|due\))\)`)
	for _, dialect := range []Dialect{PostgreSQL, MySQL, SQLite} {
		released.Each(t, strings.ToLower(dialect.String())+".sql", func(t *testing.T, file string) {
			ours, err := Schema(dialect)
			got, want := tables.FindAllString(ours, -1), tables.FindAllString(string(released.Read(t, file)), -1)
			if len(want) != 2 || !slices.Equal(got, want) {
				t.Errorf("got %q (%v), want %q", got, err, want)
			}
		})
	}
}
