package compat

import (
	"go/token"
	"go/types"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
	"golang.org/x/tools/go/packages"
)

func TestAPI(t *testing.T) {
	fixture := lastRelease.fixture("api.zip")
	if *record {
		recordAPI(t, fixture, lastRelease.commit)
	}
	compareAPI(t, fixture, publicPackages(t, checkout))
}

// announced has the breaks for which the changelog gives an upgrade step.
var announced = map[string]bool{}

func compareAPI(t *testing.T, fixture string, current map[string]*types.Package) {
	for _, file := range glob(t, unpack(t, fixture), "*") {
		path, err := url.PathUnescape(filepath.Base(file))
		check(t, err)
		if current[path] == nil {
			t.Errorf("%s: package removed", path)
			continue
		}
		old, err := gcexportdata.Read(strings.NewReader(read(t, file)), token.NewFileSet(), map[string]*types.Package{}, path)
		check(t, err)
		for _, change := range apidiff.Changes(old, current[path]).Changes {
			if !change.Compatible && !onlyMoved(change.Message) && !announced[filepath.Base(path)+"."+change.Message] {
				t.Errorf("%s: %s", path, change.Message)
			}
		}
	}
}

var (
	changedType = regexp.MustCompile(`: changed from (.*) to (.*)$`)
	internalDir = regexp.MustCompile(`/internal/(\w+/)*`)
)

// onlyMoved reports whether two types differ only in the directory of an internal package, which no user can name.
func onlyMoved(message string) bool {
	m := changedType.FindStringSubmatch(internalDir.ReplaceAllString(message, "/internal/"))
	return m != nil && m[1] == m[2] && internalDir.MatchString(message)
}

func recordAPI(t *testing.T, fixture, commit string) {
	dir := t.TempDir()
	for path, pkg := range publicPackages(t, source(t, commit)) {
		var b strings.Builder
		check(t, gcexportdata.Write(&b, nil, pkg)) // without positions, which name this machine's files
		write(t, filepath.Join(dir, url.PathEscape(path)), b.String())
	}
	pack(t, fixture, dir)
}

var private = regexp.MustCompile(`/(cmd|examples|internal|tests)(/|$)`)

func publicPackages(t *testing.T, tree string) map[string]*types.Package {
	paths := slices.DeleteFunc(strings.Fields(run(t, tree, "go", "list", "./...")), private.MatchString)
	loaded, err := packages.Load(&packages.Config{Dir: tree, Mode: packages.NeedName | packages.NeedTypes}, paths...)
	check(t, err)
	if packages.PrintErrors(loaded) > 0 {
		t.Fatal("the packages do not compile")
	}
	byPath := map[string]*types.Package{}
	for _, pkg := range loaded {
		byPath[pkg.PkgPath] = pkg.Types
	}
	return byPath
}
