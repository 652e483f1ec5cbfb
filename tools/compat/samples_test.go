package compat

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"testing"
)

// sampled are the packages that keep samples of their formats in testdata/COMMIT.
// Each has a file of its name in testdata/recorders, and tests named TestReleased….
var sampled = []string{
	"./internal/adapter/walstore", "./internal/base/secret", "./internal/jobrecord", "./internal/serve/httpapi",
	"./internal/join/bootstrap", "./internal/join/instance", "./internal/join/mandate", "./internal/join/workcopy",
	"./fence", "./schedule",
}

// sampledModules are like sampled, but each is a module of its own.
var sampledModules = []string{"./arbiter/s3arbiter"}

func TestSamples(t *testing.T) {
	if *record {
		recordSamples(t, lastRelease.commit)
	}
	t.Log(run(t, checkout, "go", append([]string{"test", "-vet=off", "-run", "^TestReleased"}, sampled...)...))
	for _, dir := range sampledModules {
		t.Log(run(t, filepath.Join(checkout, dir), "go", "test", "-vet=off", "-run", "^TestReleased"))
	}
}

// recordSamples runs the recorders as tests inside the packages of a commit.
func recordSamples(t *testing.T, commit string) {
	tree := source(t, commit)
	for _, pkg := range slices.Concat(sampled, sampledModules) {
		write(t, filepath.Join(tree, pkg, "recorder_test.go"), read(t, "testdata/recorders/"+path.Base(pkg)+".go"))
		write(t, filepath.Join(tree, pkg, "recorder_main_test.go"), "package "+path.Base(pkg)+recorderMain)
		run(t, filepath.Join(tree, pkg), "go", "test", "-vet=off", "-count=1", "-run", "^TestRecordSamples$")
		from, to := filepath.Join(tree, pkg, "samples"), filepath.Join(checkout, pkg, "testdata", commit)
		check(t, os.RemoveAll(to))
		check(t, os.CopyFS(to, os.DirFS(from)))
		check(t, os.RemoveAll(from))
	}
}

// recorderMain writes the files that a recorder returns. Its clock and its random bytes are fixed.
const recorderMain = `

import (
	"os"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
)

func TestRecordSamples(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 1)
	synctest.Test(t, func(t *testing.T) {
		orPanic(0, os.MkdirAll("samples", 0o755))
		for name, data := range samples(t) {
			orPanic(0, os.WriteFile("samples/"+name, data, 0o644))
		}
	})
}

func orPanic[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
`
