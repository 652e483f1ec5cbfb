package compat

import (
	"archive/zip"
	"bytes"
	"flag"
	"io/fs"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	module   = "github.com/raftlock/raftlock"
	checkout = "../.."
)

var record = flag.Bool("record", false, "write the fixtures from the old commits before comparing")

// scratch has the old source trees and the programs. The tests share them, so each is compiled once.
var scratch string

func TestMain(m *testing.M) {
	var err error
	if scratch, err = os.MkdirTemp("", "raftlock-compat-"); err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(scratch)
	m.Run()
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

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
	program := filepath.Join(scratch, "bin-"+strings.Trim(filepath.Base(tree), "."), name)
	run(t, tree, "go", append([]string{"build", "-buildvcs=false", "-o", program}, sources...)...)
	return program
}

// source returns the source tree of a commit.
func source(t *testing.T, commit string) string {
	t.Helper()
	tree := filepath.Join(scratch, commit)
	if !exists(tree) {
		check(t, os.CopyFS(tree, os.DirFS(export(t, commit))))
	}
	return tree
}

// export returns a temporary directory with the files of a commit: all, or those at paths.
func export(t *testing.T, commit string, paths ...string) string {
	t.Helper()
	archive := filepath.Join(t.TempDir(), "source.zip")
	run(t, checkout, "git", append([]string{"archive", "-o", archive, commit}, paths...)...)
	return unpack(t, archive)
}

func pack(t *testing.T, archive, dir string) {
	t.Helper()
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	// Unlike AddFS, this stores no times, so the same files make the same archive.
	check(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if entry.IsDir() {
			_, err = w.Create(name + "/")
			return err
		}
		file, err := w.Create(name)
		if err == nil {
			_, err = file.Write([]byte(read(t, filepath.Join(dir, name))))
		}
		return err
	}))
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
	check(t, os.MkdirAll(filepath.Dir(file), 0o755))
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
