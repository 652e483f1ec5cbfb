package repo

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/raftlock/raftlock"

// moduleRoot is where each test works. TestMain cannot change the directory for them: the go
// command would not notice, watch the wrong files, and reuse a result after a page has changed.
const moduleRoot = "../.."

// goPackage is what the go command says about a package of the module.
type goPackage struct {
	name string // "" is the root

	ImportPath, Dir                          string
	Imports, TestImports, XTestImports, Deps []string
}

var listPackages = sync.OnceValues(func() ([]*goPackage, error) {
	list := exec.Command("go", "list", "-json=ImportPath,Dir,Imports,TestImports,XTestImports,Deps", "./...")
	list.Env = append(os.Environ(), "GOWORK=off") // a workspace of other modules too would list those
	out, err := list.Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("%w: %s", err, failed.Stderr)
	} else if err != nil {
		return nil, err
	}
	var packages []*goPackage
	for decoder := json.NewDecoder(strings.NewReader(string(out))); ; {
		p := new(goPackage)
		if err := decoder.Decode(p); errors.Is(err, io.EOF) {
			return packages, nil
		} else if err != nil {
			return nil, err
		}
		p.name, _ = inModule(p.ImportPath)
		packages = append(packages, p)
	}
})

func modulePackages(t *testing.T) []*goPackage {
	t.Helper()
	goDirs(t) // the test cache does not see what go list reads
	packages, err := listPackages()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	return packages
}

// inModule is an import path within the module, "" for the root.
func inModule(importPath string) (name string, ok bool) {
	rest, ok := strings.CutPrefix(importPath, module)
	return strings.TrimPrefix(rest, "/"), ok && (rest == "" || rest[0] == '/')
}

// source is a package's Go files, parsed, and as far as possible typed: names and
// fields of the package are resolved, what comes from imports is not.
type source struct {
	fset  *token.FileSet
	files map[string]*ast.File // by file name
	info  *types.Info
}

// parse reads the files of a directory that keep admits.
func parse(t *testing.T, dir string, keep func(name string) bool) *source {
	t.Helper()
	s := &source{fset: token.NewFileSet(), files: map[string]*ast.File{}}
	names, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	packages := map[string][]*ast.File{} // a directory has a second one in its external tests
	for _, name := range names {
		if !keep(filepath.Base(name)) {
			continue
		}
		file, err := parser.ParseFile(s.fset, name, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		if !ast.IsGenerated(file) {
			s.files[filepath.Base(name)] = file
			packages[file.Name.Name] = append(packages[file.Name.Name], file)
		}
	}
	s.info = &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}, Defs: map[*ast.Ident]types.Object{}}
	config := types.Config{Importer: empty{}, Error: func(error) {}} // for every name of an import there is one
	for _, list := range packages {
		_, _ = config.Check(dir, s.fset, list, s.info)
	}
	return s
}

// at is where something stands, for a message.
func (s *source) at(node ast.Node) string {
	p := s.fset.Position(node.Pos())
	return fmt.Sprintf("%s:%d", p.Filename, p.Line)
}

// empty is an importer of packages without contents.
type empty struct{}

var versionPath = regexp.MustCompile(`^v[0-9]+$`)

func (empty) Import(importPath string) (*types.Package, error) {
	name := path.Base(importPath)
	if versionPath.MatchString(name) {
		name = path.Base(path.Dir(importPath))
	}
	p := types.NewPackage(importPath, name)
	p.MarkComplete()
	return p, nil
}

func isTest(name string) bool    { return strings.HasSuffix(name, "_test.go") }
func isProduct(name string) bool { return !isTest(name) }

// goDirs lists the directories of the main module that hold Go files.
func goDirs(t *testing.T) (dirs []string) {
	t.Helper()
	err := filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case !d.IsDir():
			if dir := filepath.Dir(name); strings.HasSuffix(name, ".go") && !slices.Contains(dirs, dir) {
				dirs = append(dirs, dir)
			}
			return nil
		case name == ".":
			return nil
		case d.Name() == "testdata" || strings.HasPrefix(d.Name(), "."):
			return fs.SkipDir
		}
		if _, err := os.Stat(filepath.Join(name, "go.mod")); err == nil {
			return fs.SkipDir // a module of its own
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return dirs
}
