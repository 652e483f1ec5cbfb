package main

import (
	"strings"
	"testing"
)

func TestReplicasCannotGetTheirOwnDatabasesByMistake(t *testing.T) {
	for _, c := range []struct{ url, kubernetes, driver, problem string }{
		{url: "", problem: "set DATABASE_URL"},
		{url: "sqlite:billing.db", kubernetes: "10.0.0.1", problem: "separate lock cluster"},
		{url: "sqlite:billing.db", driver: "sqlite"},
		{url: "postgres://db/billing", kubernetes: "10.0.0.1", driver: "pgx"},
		{url: "host=db dbname=billing", driver: "pgx"},
	} {
		t.Setenv("KUBERNETES_SERVICE_HOST", c.kubernetes)
		driver, _, _, err := parseDatabaseURL(c.url)
		if driver != c.driver || err != nil && !strings.Contains(err.Error(), c.problem) {
			t.Errorf("%+v gets the driver %q and the error %v", c, driver, err)
		}
	}
}
