package compat

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestExamples runs the tests of the release's examples in a user's module that imports the checkout.
func TestExamples(t *testing.T) {
	const fixture, user = "testdata/examples.zip", "example.com/user"
	if *record {
		// The tests need a few internal packages, and read two pages.
		pack(t, fixture, source(t, release, "examples", "internal/certs", "internal/certtest", "internal/testport", "README.md", "docs/recipes.md"))
	}
	dir := unpack(t, fixture)
	for _, file := range glob(t, dir, "*/*/*.go") {
		write(t, file, strings.ReplaceAll(read(t, file), module+"/internal/", user+"/internal/"))
	}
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
