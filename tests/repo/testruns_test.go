package repo

import (
	"go/ast"
	"go/build"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// No test that guarantees.md names is left to the long run. Some skip without strace, so each
// guarantee also needs a test that cannot skip at all.
func TestGuaranteesAreTestedByDefault(t *testing.T) {
	t.Chdir(moduleRoot)
	rows := regexp.MustCompile("(?m)^\\|.*`Test.*").FindAllString(readText(t, "docs/reference/guarantees.md"), -1)
	if len(rows) == 0 {
		t.Fatal("guarantees.md names no test")
	}
	dirs := defaultTests(t)
	sources := map[string]*source{}
	for _, row := range rows {
		alwaysRuns := false
		for _, m := range contractTest.FindAllStringSubmatch(row, -1) {
			test := m[2]
			if len(dirs[test]) == 0 {
				t.Errorf("go test ./... does not build %s", test)
			}
			for _, dir := range dirs[test] {
				if sources[dir] == nil {
					sources[dir] = parse(t, dir, func(name string) bool { return isDefaultTestFile(t, dir, name) })
				}
				for _, at := range callsOf(sources[dir], test, "FullOnly", "LongOnly", "MeasureOnly") {
					t.Errorf("%s skips %s, which tests a guarantee: give it fewer rounds instead", at, test)
				}
				if len(callsOf(sources[dir], test, "Skip", "Skipf", "SkipNow")) == 0 {
					alwaysRuns = true
				}
			}
		}
		if !alwaysRuns {
			t.Errorf("go test ./... can skip every test of this guarantee:\n%s", row)
		}
	}
}

func isDefaultTestFile(t *testing.T, dir, name string) bool {
	linux := build.Default
	linux.GOOS = "linux"
	built, err := linux.MatchFile(dir, name)
	if err != nil {
		t.Fatal(err)
	}
	return built && isTest(name)
}

// defaultTests maps the name of each test that needs no build tag to its directories.
func defaultTests(t *testing.T) map[string][]string {
	dirs := map[string][]string{}
	for _, dir := range goDirs(t) {
		files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			if !isDefaultTestFile(t, dir, filepath.Base(file)) {
				continue
			}
			for _, decl := range strings.Split(readText(t, file), "\nfunc ")[1:] {
				name, _, _ := strings.Cut(decl, "(")
				dirs[name] = append(dirs[name], dir)
			}
		}
	}
	return dirs
}

// callsOf returns where a test, or a helper in its package, calls one of names in a run without -short.
func callsOf(s *source, test string, names ...string) (found []string) {
	var start ast.Node
	unvisited := map[types.Object]*ast.FuncDecl{}
	for _, file := range s.files {
		for _, decl := range file.Decls {
			switch f, ok := decl.(*ast.FuncDecl); {
			case ok && f.Name.Name == test:
				start = f
			case ok && s.info.Defs[f.Name] != nil:
				unvisited[s.info.Defs[f.Name]] = f
			}
		}
	}
	var visit func(ast.Node) bool
	visit = func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.IfStmt:
			return types.ExprString(node.Cond) != "testing.Short()" || node.Else != nil
		case *ast.SelectorExpr:
			if slices.Contains(names, node.Sel.Name) {
				found = append(found, s.at(node))
			}
		case *ast.Ident:
			if helper := unvisited[s.info.Uses[node]]; helper != nil {
				delete(unvisited, s.info.Uses[node])
				ast.Inspect(helper, visit)
			}
		}
		return true
	}
	ast.Inspect(start, visit)
	return found
}

// A test that reads -run would do something else when a failure is rerun.
func TestNothingReadsTheRunFlag(t *testing.T) {
	t.Chdir(moduleRoot)
	lookup := regexp.MustCompile(`Lookup\("test\.(run|skip)"\)`)
	for _, dir := range goDirs(t) {
		files, err := filepath.Glob(filepath.Join(dir, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			if found := lookup.FindString(readText(t, file)); found != "" {
				t.Errorf("%s calls %s: choose a test's size with package testsize", file, found)
			}
		}
	}
}

func TestEveryStageRunsLocallyAndInTheWorkflow(t *testing.T) {
	t.Chdir(moduleRoot)
	words := func(file, pattern string) (all []string) {
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(readText(t, file), -1) {
			all = append(all, strings.Fields(m[1])...)
		}
		slices.Sort(all)
		return all
	}
	stages := slices.DeleteFunc(words(".ci/run", `(?m)^stage_(\w+)\(`), func(s string) bool { return s == "tools" })
	for file, pattern := range map[string]string{".ci/run": `(?m)^(?:busy|waiting|checks|simulations)=\((.*)\)`, ".github/workflows/ci.yml": `(?m)^ +- ([a-z ]+)$`} {
		if run := words(file, pattern); len(run) == 0 || !slices.Equal(run, stages) {
			t.Errorf("%s runs the stages %q, want %q", file, run, stages)
		}
	}
}
