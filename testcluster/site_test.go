package testcluster

import (
	"runtime"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/sqldriver"
)

func TestSiteNamesTheService(t *testing.T) {
	var (
		hook    = runtime.Frame{Function: "shop.hook", File: "example.com/shop/hook_test.go", Line: 1}
		library = runtime.Frame{Function: "example.com/redis.Set", File: "example.com/redis@v9.0.0/redis.go", Line: 2}
		store   = runtime.Frame{Function: "shop.save", File: "example.com/shop/store.go", Line: 3}
		ours    = runtime.Frame{Function: modulePath + "client.Do", File: modulePath + "client/do.go", Line: 4}
		serve   = runtime.Frame{Function: "shop.serve", File: "example.com/shop/main.go", Line: 5}
	)
	for want, got := range map[string]site{
		"save (store.go:3, from main.go:5)":      siteOf("", []runtime.Frame{store, ours, serve}),
		"Set (store.go:3, from main.go:5)":       siteOf("", []runtime.Frame{hook, library, library, store, ours, serve}),
		"hook (hook_test.go:1, from store.go:3)": siteOf("", []runtime.Frame{hook, hook, library, store}),
		"Exec (store.go:3)":                      siteOf(sqldriver.Exec, []runtime.Frame{ours, library, store}),
	} {
		if got.String() != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}

func TestSiteTellsFilesOfOneNameApart(t *testing.T) {
	in := func(dir string) runtime.Frame {
		return runtime.Frame{Function: "shop.save", File: "example.com/shop/" + dir + "db.go", Line: 3}
	}
	for want, frames := range map[string][]runtime.Frame{
		"Exec (../run/db.go:3, from db.go:3)":  {in("run/"), in("daemon/")},
		"Exec (jobs/db.go:3, from ../db.go:3)": {in("daemon/jobs/"), in("")},
	} {
		if got := siteOf(sqldriver.Exec, frames).seenFrom("example.com/shop/daemon"); got.String() != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}

func TestSiteShowsEachLineThatTellsItApart(t *testing.T) {
	in := func(file string) runtime.Frame {
		return runtime.Frame{Function: "shop.save", File: "example.com/shop/" + file, Line: 3}
	}
	at := siteOf(sqldriver.Commit, []runtime.Frame{in("tx.go"), in("job.go"), in("worker.go"), in("main.go")})
	if want := "Commit (tx.go:3, from job.go:3, from worker.go:3)"; at.String() != want {
		t.Errorf("got %v, want %s", at, want)
	}
}
