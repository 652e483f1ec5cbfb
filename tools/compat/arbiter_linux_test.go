package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// arbitrated has one commit for each format of the arbiter's rows, the default directory and its mirror.
var arbitrated = []struct {
	commit string
	works  string // how many pieces it has finished
	rest   string // what else it has stored
}{
	{"d3bee9d7", "20", `jobs: [], fence: no tables`},
	{"73c13c20", "200", `jobs: ["*/2 * * * * * (UTC)" has succeeded], fence: old token is stale, old run is skipped, new run commits`},
	{"a8afdbf4", "200", `jobs: ["@every 2s (UTC)" has succeeded], fence: name has a service, old token is stale, old run is skipped, new run commits`},
	{"069c91ee", "200", `jobs: ["@every 2s (UTC)" has succeeded], fence: name has a service, old token is stale, old run is skipped, new run commits`},
	{"9d71957a", "200", `jobs: ["@every 2s (UTC)" has succeeded], fence: name has a service, old token is stale, old run is skipped, new run commits`},
}

// The rows must open whole. The directory and the mirror may be discarded, because a takeover replaces them.
func TestArbiterData(t *testing.T) {
	program, command := buildArbitrated(t, checkout), build(t, checkout, "raftlock", "./cmd/raftlock")
	for _, a := range arbitrated {
		fixture := filepath.Join("testdata", a.commit, "arbiter.zip")
		if *record && !exists(fixture) {
			dir := t.TempDir()
			run(t, dir, buildArbitrated(t, source(t, a.commit)), "write", a.works)
			for _, spare := range glob(t, dir, "directory/data/wal/*.tmp") {
				check(t, os.Remove(spare))
			}
			pack(t, fixture, dir)
		}
		for _, left := range []string{"rows", "own", "files"} {
			t.Run(a.commit+"/"+left, func(t *testing.T) {
				t.Parallel()
				want := fmt.Sprint("repeated work: 0, higher token: true, same cluster: true, secret is stored: false, old secret works: ", left == "own", ", ", a.rest)
				if got := run(t, unpack(t, fixture), program, left, a.works, command); got != want {
					t.Errorf("got %s, want %s", got, want)
				}
			})
		}
	}
}

// granting has one commit for each format of the grants that a graceful stop leaves in the arbiter.
var granting = []string{"9d71957a"}

func TestStoredGrants(t *testing.T) {
	program := buildArbitrated(t, checkout)
	for _, commit := range granting {
		fixture := filepath.Join("testdata", commit, "grants.zip")
		if *record && !exists(fixture) {
			dir := t.TempDir()
			run(t, dir, buildArbitrated(t, source(t, commit)), "stop")
			pack(t, fixture, dir)
		}
		const want = "owner: shop, metadata: map[page:7], same token: true, a free lock's token is higher: true"
		if got := run(t, unpack(t, fixture), program, "resume"); got != want {
			t.Errorf("%s: got %s, want %s", commit, got, want)
		}
	}
}

func buildArbitrated(t *testing.T, tree string) string {
	file, err := filepath.Abs("testdata/arbitrated/main.go")
	check(t, err)
	return build(t, filepath.Join(tree, "tests/stores"), "arbitrated-"+filepath.Base(tree), file)
}
