package compat

import (
	"archive/zip"
	"bytes"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	release  = "f3fc9f5c"
	module   = "github.com/raftlock/raftlock"
	checkout = "../.."
)

var record = flag.Bool("record", false, "write the fixtures from the old commits before comparing")

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// run returns the standard output of a program that must succeed.
func run(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Stderr = dir, t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// build compiles a package or files in the source tree, and returns the program's path.
func build(t *testing.T, tree, name string, sources ...string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), name)
	run(t, tree, "go", append([]string{"build", "-buildvcs=false", "-o", program}, sources...)...)
	return program
}

// source returns a directory with the files of a commit: all, or those at paths.
func source(t *testing.T, commit string, paths ...string) string {
	t.Helper()
	archive := filepath.Join(t.TempDir(), "source.zip")
	run(t, checkout, "git", append([]string{"archive", "-o", archive, commit}, paths...)...)
	return unpack(t, archive)
}

func pack(t *testing.T, archive, dir string) {
	t.Helper()
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	check(t, w.AddFS(os.DirFS(dir)))
	check(t, w.Close())
	write(t, archive, b.String())
}

// unpack returns a temporary directory with the files of the archive.
func unpack(t *testing.T, archive string) string {
	t.Helper()
	r, err := zip.OpenReader(archive)
	check(t, err)
	defer r.Close()
	dir := t.TempDir()
	check(t, os.CopyFS(dir, r))
	return dir
}

func glob(t *testing.T, dir, pattern string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, pattern))
	if len(files) == 0 {
		t.Fatalf("no %s in %s: %v", pattern, dir, err)
	}
	return files
}

func read(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	check(t, err)
	return string(b)
}

func write(t *testing.T, file, text string) {
	t.Helper()
	check(t, os.WriteFile(file, []byte(text), 0o644))
}

func readLines(t *testing.T, file string) []string {
	t.Helper()
	return strings.Split(strings.TrimSpace(read(t, file)), "\n")
}

func writeLines(t *testing.T, file string, lines []string) {
	t.Helper()
	slices.Sort(lines)
	write(t, file, strings.Join(slices.Compact(lines), "\n")+"\n")
}

// missing returns the lines of want that got lacks.
func missing(want, got []string) []string {
	return slices.DeleteFunc(slices.Clone(want), func(line string) bool { return slices.Contains(got, line) })
}
