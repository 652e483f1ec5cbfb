package compat

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// examples are git pathspecs: the examples, and the packages and pages that their tests need.
var examples = []string{
	"examples", "internal/base", "internal/testutil/certtest", "internal/testutil/test*", "README.md", "docs/guides/remote.md", ":!internal/*_test.go",
	":!examples/nightly/*_test.go", // it needs the release's own server packages, so this example is only compiled
	":!examples/service",           // it needs SQL drivers, which this module lacks
	":!examples/tusd",              // likewise tusd and the AWS SDK
}

// TestExamples runs the tests of the release's examples in a user's module that imports the checkout.
func TestExamples(t *testing.T) {
	const user = "example.com/user"
	fixture := lastRelease.fixture("examples.zip")
	if *record {
		pack(t, fixture, export(t, lastRelease.commit, examples...))
	}
	dir := filepath.Join(scratch, "user")
	check(t, os.Rename(unpack(t, fixture), dir))
	paths := strings.NewReplacer(module+"/internal/", user+"/internal/", `"../../cmd/`, `"`+module+"/cmd/")
	check(t, filepath.WalkDir(dir, func(file string, _ os.DirEntry, err error) error {
		if filepath.Ext(file) == ".go" {
			write(t, file, paths.Replace(read(t, file)))
		}
		return err
	}))
	for _, file := range glob(t, dir, "examples/*/go.mod") {
		check(t, os.Remove(file))
	}
	root, err := filepath.Abs(checkout)
	check(t, err)
	for _, name := range []string{"go.mod", "go.sum"} {
		write(t, filepath.Join(dir, name), read(t, filepath.Join(root, name)))
	}
	run(t, dir, "go", "mod", "edit", "-module", user, "-require", module+"@v0.0.0", "-replace", module+"="+root)
	t.Log(run(t, dir, "go", "test", "-vet=off", "./examples/..."))
}
