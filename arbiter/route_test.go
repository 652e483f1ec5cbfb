package arbiter_test

import (
	"context"
	"testing"

	"github.com/raftlock/raftlock/arbiter"
)

func TestRouteNamesTheHostOfTheSource(t *testing.T) {
	t.Setenv("PGHOST", "from-variable")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for source, want := range map[string]string{
		"postgres://app:p@ss@db:5432/shop?sslmode=require": "db",
		"postgres://[fd00::1]/shop":                        "fd00::1",
		"postgres://one:1,two:2/shop":                      "one",
		"postgres:///shop?host=/run/postgresql":            "",
		"postgres:///shop":                                 "from-variable",
		"password='a host=secret' host=db dbname=shop":     "db",
		"app:tcp(secret)@tcp(10.0.0.5:3306)/shop":          "10.0.0.5",
	} {
		plain := arbiter.OpenSQL("echo", source, "billing")
		for _, store := range []arbiter.Store{plain, arbiter.InSchema(plain, "app")} {
			client, server := store.(interface {
				Route(context.Context) (client, server string)
			}).Route(ended)
			if client != "" || server != want {
				t.Errorf("%s: client %q, server %q", source, client, server)
			}
		}
	}
}
