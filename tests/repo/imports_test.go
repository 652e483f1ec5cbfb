package repo

import (
	"slices"
	"strings"
	"testing"
)

// layers lists the directories of the module from the bottom up. A directory includes
// all packages below it, and "" is the root package alone.
var layers = [][]string{
	{"internal/base", "pb", "metrics", "fence", "pace", "arbiter"},
	{"internal/call"},
	{"internal/model", "storage"},
	{"internal/consensus"},
	{"internal/cluster"},
	{"client", "access"},
	{"internal/grouprecord", "internal/jobrecord"},
	{"group", "history", "mutex", "oteltrace", "prommetrics", "schedule"},
	{"internal/serve"},
	{""},
	{"internal/adapter"},
	{"internal/join"},
	{"embed"},
	{"cmd", "examples"},
	{"internal/testutil", "testcluster"},
	{"tests"},
}

// within reports whether a package is in one of the directories.
func within(name string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return name == dir || strings.HasPrefix(name, dir+"/") })
}

func layerOf(name string) int {
	return slices.IndexFunc(layers, func(dirs []string) bool { return within(name, dirs...) })
}

func TestImportsPointDownwards(t *testing.T) {
	t.Chdir(moduleRoot)
	for _, p := range modulePackages(t) {
		if layerOf(p.name) < 0 {
			t.Errorf("package %q is in no layer", p.name)
			continue
		}
		for _, dep := range p.Imports {
			if name, ours := inModule(dep); ours && layerOf(name) > layerOf(p.name) {
				t.Errorf("package %q imports %q, which is in a higher layer", p.name, name)
			}
		}
	}
}

func TestClientLinksNoServerCode(t *testing.T) {
	t.Chdir(moduleRoot)
	for _, p := range modulePackages(t) {
		if !within(p.name, "client", "access", "group", "history", "mutex", "oteltrace", "prommetrics", "schedule") {
			continue
		}
		for _, dep := range p.Deps {
			if name, ours := inModule(dep); ours && !within(name, "client", "pb", "metrics", "internal/base", "internal/call", "internal/grouprecord", "internal/jobrecord") {
				t.Errorf("package %q links %q", p.name, name)
			}
		}
	}
}

// What must never be linked, however far away: etcd's log registers metrics
// when it is, and drags in a logger. Package fence is for programs that need
// nothing else of this module.
var unlinked = map[string][]string{
	"pb":          {"go.etcd.io/", "go.uber.org/", "go.opentelemetry.io/", "github.com/prometheus/"},
	"client":      {"go.etcd.io/", "go.uber.org/", "go.opentelemetry.io/", "github.com/prometheus/", "github.com/google/btree", "github.com/netresearch/go-cron"},
	"":            {"go.etcd.io/etcd/", "go.uber.org/", "go.opentelemetry.io/", "github.com/prometheus/"},
	"testcluster": {"go.etcd.io/etcd/", "go.uber.org/", "go.opentelemetry.io/", "github.com/prometheus/"},
	"pace":        {"github.com/", "go.", "golang.org/", "google.golang.org/"},
	"fence":       {"github.com/", "go.", "golang.org/", "google.golang.org/"}, // the standard library is all
}

// leaves are what fence shares with client and arbiter. What they link counts as linked by fence.
var leaves = []string{module + "/internal/base/grantinfo", module + "/internal/base/dbsupport", module + "/internal/base/proof"}

func TestHeavyModulesAreNotLinked(t *testing.T) {
	t.Chdir(moduleRoot)
	for _, p := range modulePackages(t) {
		for _, dep := range p.Deps {
			if !slices.Contains(leaves, dep) && slices.ContainsFunc(unlinked[p.name], func(prefix string) bool { return strings.HasPrefix(dep, prefix) }) {
				t.Errorf("package %q links %s", p.name, dep)
			}
		}
	}
}

func TestArbiterLinksOnlyFenceAndTheStandardLibrary(t *testing.T) {
	t.Chdir(moduleRoot)
	for _, p := range modulePackages(t) {
		for _, dep := range p.Deps {
			if host, _, _ := strings.Cut(dep, "/"); p.name == "arbiter" && strings.Contains(host, ".") && dep != module+"/fence" && !slices.Contains(leaves, dep) {
				t.Errorf("package arbiter links %s", dep)
			}
		}
	}
}

func TestOnlyProgramsImportEmbed(t *testing.T) {
	t.Chdir(moduleRoot)
	for _, p := range modulePackages(t) {
		imports := slices.Concat(p.Imports, p.TestImports, p.XTestImports)
		if slices.Contains(imports, module+"/embed") && !within(p.name, "embed", "cmd", "examples", "tests", "internal/adapter/recovery") {
			t.Errorf("package %q, or a test of it, imports embed: only programs and tests of whole processes do", p.name)
		}
	}
}
