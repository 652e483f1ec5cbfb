package raftlock_test

import (
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A claim says which test runs code blocks of a page.
//
// It covers only blocks that begin with prefix. With source, it covers those that this file
// contains. Without, the test reads the page, and the claim covers shell blocks.
type claim struct {
	page, source, prefix string
	file, test           string
}

var claims = []claim{
	{page: "README.md", prefix: "go run ./cmd/raftlock demo\ngo test ./...\n", file: "docs_test.go", test: "TestReadmeCommands"},
	{page: "README.md", prefix: "go get ", file: "install_test.go", test: "TestLongGoGetAndGoInstall"},
	{page: "README.md", prefix: "export MEMBERS=", file: "examples/nightly/main_test.go", test: "TestFourInstances"},
	{page: "README.md", source: "examples/nightly/main.go", file: "examples/nightly/main_test.go", test: "TestFourInstances"},
	{page: "docs/benchmarks.md", prefix: "make compare\n", file: "bench/plan_test.go", test: "TestEverySystemGrantsAndRefuses"},
	{page: "docs/first-steps.md", source: "examples/single/main.go", file: "examples/single/main_test.go", test: "TestMainTwice"},
	{page: "docs/first-steps.md", source: "embed/example_pages_test.go", test: "TestProgramOfFirstSteps"},
	{page: "docs/first-steps.md", source: "examples/single/lost_test.go", test: "TestServeStopsWhenItLosesTheLock"},
	{page: "docs/recipes.md", source: "examples/recipes/recipes.go", file: "examples/recipes/recipes_test.go", test: "TestPageShowsThesePrograms"},
	{page: "docs/recipes.md", file: "cmd/raftlock/recipes_linux_test.go", test: "TestShellRecipes"},
	{page: "docs/tokens.md", source: "fence/sqlrow/example_test.go", test: "Example"},
	{page: "docs/migration.md", source: "examples/recipes/migration_test.go", test: "TestMigratedProgramWaitsAndRenews"},
	{page: "docs/migration.md", prefix: "retry := ", source: "bench/migration_test.go", test: "TestRedisProgramOfMigration"},
	{page: "docs/migration.md", prefix: "session, err := ", source: "bench/migration_test.go", test: "TestEtcdProgramOfMigration"},
	{page: "docs/migration.md", prefix: "lock, err := consul.", source: "bench/migration_test.go", test: "TestConsulProgramOfMigration"},
	{page: "docs/deployment.md", file: "cmd/raftlock/deployment_linux_test.go", test: "TestLongDeploymentPage"},
	{page: "docs/disasters.md", file: "cmd/raftlock/disasters_linux_test.go", test: "TestLongDisastersPage"},
	{page: "docs/security.md", file: "cmd/raftlock/security_linux_test.go", test: "TestLongSecurityPage"},
	{page: "docs/security.md", source: "embed/example_access_test.go", test: "TestProgramOfTheSecurityPage"},
	{page: "docs/monitoring.md", source: "embed/example_pages_test.go", test: "TestProgramOfTheMonitoringPage"},
}

var indentation = regexp.MustCompile(`(?m)^\t+`)

func (c claim) covers(t *testing.T, language, code string) bool {
	t.Helper()
	if !strings.HasPrefix(code, c.prefix) {
		return false
	}
	if c.source == "" {
		return language == "sh"
	}
	source, code := indentation.ReplaceAllString(readText(t, c.source), ""), indentation.ReplaceAllString(code, "")
	return strings.Contains(source, strings.TrimSuffix(code, "\n"))
}

// TestEveryCodeBlockIsRun fails for a block that no test claims, and for a claim without a block.
func TestEveryCodeBlockIsRun(t *testing.T) {
	used := map[claim]bool{}
	for _, page := range documents(t) {
		for _, block := range fenced.FindAllStringSubmatch(readText(t, page), -1) {
			i := slices.IndexFunc(claims, func(c claim) bool { return c.page == page && c.covers(t, block[1], block[2]) })
			if i < 0 {
				t.Errorf("no test runs this block of %s. Write one, and add it to claims:\n%s", page, block[2])
				continue
			}
			used[claims[i]] = true
		}
	}
	for _, c := range claims {
		if !used[c] {
			t.Errorf("this claim covers no block: %+v", c)
		}
	}
}

// go test ./... does not reach the claims in the module bench.
func TestCIRunsTheTestsOfBench(t *testing.T) {
	if !strings.Contains(readText(t, ".ci/run"), "\nrun compare-check\n") {
		t.Error(".ci/run does not call the target compare-check")
	}
}

func TestClaimsNameTestsThatExist(t *testing.T) {
	for _, c := range claims {
		file := c.file
		if file == "" {
			file = c.source
		}
		text := readText(t, file)
		if !strings.Contains(text, "\nfunc "+c.test+"(") {
			t.Errorf("%s has no %s", file, c.test)
		}
		if c.source == "" && !strings.Contains(text, path.Base(c.page)+`")`) {
			t.Errorf("%s does not read %s", file, c.page)
		}
	}
}

var (
	// A command stands in a line of its own, or between backquotes.
	makeCommand  = regexp.MustCompile("(?m)(?:^|`)((?:[A-Z_]+=\\S* )*make(?: [^`\n]+)?)(?:$|`)")
	makeTarget   = regexp.MustCompile(`\bmake ([^ =]+)( |$)`)
	makeVariable = regexp.MustCompile(`\b([A-Z_]+)=`)
)

// TestMakeCommands gives each make command of the documents to make -n. CI has no time to
// run them all. make accepts any variable, and any directory as a target, so it checks these, too.
func TestMakeCommands(t *testing.T) {
	if _, err := exec.LookPath("make"); err != nil {
		t.Skip("needs make")
	}
	makefile, pages := readText(t, "Makefile"), map[string]string{}
	for _, page := range documents(t) {
		for _, m := range makeCommand.FindAllStringSubmatch(readText(t, page), -1) {
			pages[m[1]] = page
		}
	}
	if pages["make test"] == "" {
		t.Fatal("no document names make test")
	}
	for command, page := range pages {
		if m := makeTarget.FindStringSubmatch(command); m != nil && !strings.Contains(makefile, "\n.PHONY: "+m[1]+"\n") {
			t.Errorf("%s: %s: the Makefile has no such target", page, command)
		}
		for _, m := range makeVariable.FindAllStringSubmatch(command, -1) {
			if !strings.Contains(makefile, "$("+m[1]+")") {
				t.Errorf("%s: %s: the Makefile does not read %s", page, command, m[1])
			}
		}
		dry := exec.CommandContext(t.Context(), "sh", "-c", strings.Replace(command, "make", "make -n", 1))
		dry.Env = append(os.Environ(), "MAKEFLAGS=") // not those of the make that runs this test
		if out, err := dry.CombinedOutput(); err != nil {
			t.Errorf("%s: %s: %v\n%s", page, command, err, out)
		}
	}
}

func TestMutantOfContributingIsListed(t *testing.T) {
	block := regexp.MustCompile(`(?m)^    == .*\n(    .*\n)+`).FindString(readText(t, "CONTRIBUTING.md"))
	mutant := regexp.MustCompile(`(?m)^    `).ReplaceAllString(block, "")
	if mutant == "" || !strings.Contains(readText(t, "tools/mutants/mutants.txt"), mutant) {
		t.Errorf("mutants.txt does not have the mutant of CONTRIBUTING.md:\n%s", mutant)
	}
}
