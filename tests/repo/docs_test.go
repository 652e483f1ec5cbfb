package repo

import (
	"cmp"
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func readText(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

const readmeProgram = "examples/first/main.go"

// program returns a command's source without its package comment.
func program(t *testing.T, name string) string {
	t.Helper()
	_, code, ok := strings.Cut(readText(t, name), "\npackage main\n")
	if !ok {
		t.Fatalf("%s is no program", name)
	}
	return "package main\n" + code
}

// TestReadmeOpensWithAProgram checks that the first Go block of README.md is the whole of a program that a test runs.
func TestReadmeOpensWithAProgram(t *testing.T) {
	t.Chdir(moduleRoot)
	_, rest, _ := strings.Cut(readText(t, "README.md"), "```go\n")
	if !strings.HasPrefix(rest, program(t, readmeProgram)+"```\n") {
		t.Errorf("README.md does not open with %s", readmeProgram)
	}
}

// TestDocExample checks that the package pages show whole programs that are compiled.
func TestDocExample(t *testing.T) {
	t.Chdir(moduleRoot)
	for page, source := range map[string]string{"doc.go": "examples/service/compact/main.go", "embed/doc.go": "examples/service/smallest/main.go"} {
		if !strings.Contains(strings.NewReplacer("\n//\t", "\n", "\n//", "\n").Replace(readText(t, page)), program(t, source)) {
			t.Errorf("%s does not have the program of %s", page, source)
		}
	}
}

// TestExamplesOfFenceAreRun checks that tests/stores, which has a SQL driver, runs the examples of fence.DB as they are shown.
func TestExamplesOfFenceAreRun(t *testing.T) {
	t.Chdir(moduleRoot)
	examples := regexp.MustCompile(`(?ms)^func ExampleDB_\w+(\(\) \{$.*?^\}$)`).FindAllStringSubmatch(readText(t, "fence/example_db_test.go"), -1)
	if len(examples) == 0 {
		t.Fatal("fence.DB has no examples")
	}
	for _, example := range examples {
		if !strings.Contains(readText(t, "tests/stores/example_db_test.go"), strings.Replace(example[1], "// Prints:", "// Output:", 1)) {
			t.Errorf("tests/stores/example_db_test.go does not run this:\n%s", example[0])
		}
	}
}

// TestClientDocExample checks that the example in client/doc.go is one that is run.
func TestClientDocExample(t *testing.T) {
	t.Chdir(moduleRoot)
	code := regexp.MustCompile(`(?ms)^\terr = client\.Do\(.*?^\t}\)$`).FindString(readText(t, "client/example_dial_test.go"))
	if code == "" {
		t.Fatal("client/example_dial_test.go does not call Do")
	}
	if want := "//" + strings.ReplaceAll(code, "\n", "\n//"); !strings.Contains(readText(t, "client/doc.go"), want) {
		t.Errorf("client/doc.go does not have the example as it is run:\n%s", want)
	}
}

var fenced = regexp.MustCompile("(?ms)^ *```([a-z]*)\n(.*?)^ *```$")

// TestReadmeCommands holds the promise of two commands, and that CI runs the
// second; the first one's test is in cmd/raftlock.
func TestReadmeCommands(t *testing.T) {
	t.Chdir(moduleRoot)
	readme := readText(t, "README.md")
	first, second := strings.Index(readme, "go run ./cmd/raftlock demo"), strings.Index(readme, "go test ./...")
	if first < 0 || second < first {
		t.Error("README.md lacks its two commands")
	}
	if !strings.Contains(readText(t, ".ci/run"), " go test ./...") {
		t.Error(".ci/run does not run go test ./...")
	}
}

// TestReadmeGetsTheImportsOfItsProgram checks what go get would look for. TestLongGoGetAndGoInstall runs the command.
func TestReadmeGetsTheImportsOfItsProgram(t *testing.T) {
	t.Chdir(moduleRoot)
	readme := readText(t, "README.md")
	_, rest, _ := strings.Cut(readme, "\ngo get ")
	line, _, _ := strings.Cut(rest, "\n")
	imports := regexp.MustCompile(regexp.QuoteMeta(module)+`[\w/]*`).FindAllString(program(t, readmeProgram), -1)
	if !slices.Equal(strings.Fields(line), imports) {
		t.Errorf("the go get of README.md names %q, but its program imports %q", line, imports)
	}
}

// HealthHandler fails while all locks pause, so as a readiness probe it would stall a rollout.
func TestNoReadinessProbeUsesHealthHandler(t *testing.T) {
	t.Chdir(moduleRoot)
	names := append(documents(t), "doc.go")
	for _, pattern := range []string{"examples/*/*.go", "examples/*/*/*.go"} {
		programs, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, programs...)
	}
	probe := regexp.MustCompile(`/ready.*\.HealthHandler\(\)`)
	for _, name := range names {
		if found := probe.FindString(readText(t, name)); found != "" {
			t.Errorf("%s has %s; use ReadinessHandler or ServingHandler", name, found)
		}
	}
}

// documents returns the names of the Markdown files in the root, in docs and in contrib.
func documents(t *testing.T) (all []string) {
	t.Helper()
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md", "contrib/*.md"} {
		names, err := fs.Glob(os.DirFS("."), pattern)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, names...)
	}
	return all
}

var (
	linkPattern    = regexp.MustCompile(`\]\(([^)#:]*)(?:#([^)]*))?\)`)
	headingPattern = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchor    = regexp.MustCompile(`\]\([^)]*\)|[^\pL\pN _-]`) // a link counts with its text only
)

// prose returns a document without its code blocks.
func prose(t *testing.T, name string) string {
	t.Helper()
	return fenced.ReplaceAllString(readText(t, name), "")
}

// section returns the text under a second-level heading of a document.
func section(t *testing.T, name, heading string) string {
	t.Helper()
	_, text, ok := strings.Cut(readText(t, name), "\n## "+heading+"\n")
	if !ok {
		t.Fatalf("%s has no section %q", name, heading)
	}
	text, _, _ = strings.Cut(text, "\n## ")
	return text
}

// anchors returns the anchors that GitHub gives to the headings of a document.
func anchors(t *testing.T, name string) (all []string) {
	t.Helper()
	for _, heading := range headingPattern.FindAllStringSubmatch(prose(t, name), -1) {
		all = append(all, strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(heading[1]), ""), " ", "-"))
	}
	return all
}

// TestLinks checks that each link leads to a file, and to a heading in it if it names one.
func TestLinks(t *testing.T) {
	t.Chdir(moduleRoot)
	for _, name := range documents(t) {
		for _, link := range linkPattern.FindAllStringSubmatch(prose(t, name), -1) {
			target, anchor := name, link[2]
			if link[1] != "" {
				target = filepath.Join(filepath.Dir(name), link[1])
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s points to %s, which is not there", name, link[1])
			} else if anchor != "" && !slices.Contains(anchors(t, target), anchor) {
				t.Errorf("%s points to #%s, but %s has no such heading", name, anchor, target)
			}
		}
	}
}

var (
	namedPage    = regexp.MustCompile(`\b((?:docs|contrib)/[\w/-]+\.md)(?:#([\w-]+))?`)
	namedSection = regexp.MustCompile(`pkg\.go\.dev/github\.com/raftlock/raftlock([\w/]*)#(hdr-\w+)`)
)

// TestPagesThatCodeNamesExist covers the links to pages and to sections of a package's documentation: in godoc,
// errors, help texts, alerts, manifests and the manual.
func TestPagesThatCodeNamesExist(t *testing.T) {
	t.Chdir(moduleRoot)
	pages := documents(t)
	patterns := []string{"contrib/*", "examples/*/*.yaml"}
	for _, dir := range goDirs(t) {
		patterns = append(patterns, filepath.Join(dir, "*.go"))
	}
	for _, pattern := range append(patterns, pages...) {
		names, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			text := readText(t, name)
			for _, m := range namedPage.FindAllStringSubmatch(text, -1) {
				if !slices.Contains(pages, m[1]) || m[2] != "" && !slices.Contains(anchors(t, m[1]), m[2]) {
					t.Errorf("%s names %s, which is not there", name, m[0])
				}
			}
			for _, m := range namedSection.FindAllStringSubmatch(text, -1) {
				if !slices.Contains(headingIDs(t, "."+m[1]), m[2]) {
					t.Errorf("%s names %s, which is not there", name, m[0])
				}
			}
		}
	}
}

var mentionPattern = regexp.MustCompile("(?:`|\\(|See |: |, )(Test[A-Z][A-Za-z0-9]+)(…?)")

// TestMentions holds that the tests that documents name are there; an ellipsis
// stands for all that begin so.
func TestMentions(t *testing.T) {
	t.Chdir(moduleRoot)
	var tests strings.Builder
	for _, dir := range goDirs(t) {
		names, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			tests.WriteString(readText(t, name))
		}
	}
	for _, name := range append(documents(t), "internal/model/formats/doc.go") {
		for _, m := range mentionPattern.FindAllStringSubmatch(readText(t, name), -1) {
			function := "\nfunc " + m[1]
			if m[2] == "" {
				function += "("
			}
			if !strings.Contains(tests.String(), function) {
				t.Errorf("%s names the test %s, which is not there", name, m[1])
			}
		}
	}
}

// productStrings returns the string literals of all files but tests, one in each line.
func productStrings(t *testing.T) string {
	t.Helper()
	var all strings.Builder
	for _, dir := range append(goDirs(t), "schedule/gocronlock") {
		names, err := filepath.Glob(filepath.Join(dir, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			source := []byte(readText(t, name))
			var s scanner.Scanner
			s.Init(token.NewFileSet().AddFile(name, -1, len(source)), source, nil, 0)
			for _, kind, text := s.Scan(); kind != token.EOF; _, kind, text = s.Scan() {
				if kind == token.STRING {
					all.WriteString(text + "\n")
				}
			}
		}
	}
	return all.String()
}

var (
	quotedCell  = regexp.MustCompile("(?m)^\\| (`.*?) \\|")
	quotedStart = regexp.MustCompile("^`[^`]+`( or `[^`]+`)*")
	quotedText  = regexp.MustCompile("`([^`]+)`")
	quotedLog   = regexp.MustCompile("\\blogs? (?:[a-z]+ )*(`[^`]+`(?: or `[^`]+`)*)")
)

// TestTroubleshootingMentions checks that the code has each error and log line in the
// first column of docs/guides/troubleshooting.md, and each that its prose says is logged.
// The same goes for docs/reference/messages.md. An ellipsis stands for a part that varies.
func TestTroubleshootingMentions(t *testing.T) {
	t.Chdir(moduleRoot)
	literals := productStrings(t)
	page := readText(t, "docs/guides/troubleshooting.md")
	for line := range strings.Lines(readText(t, "docs/reference/messages.md")) {
		if item, isItem := strings.CutPrefix(line, "* "); isItem {
			page += "| " + quotedStart.FindString(item) + " |\n"
		}
	}
	cells, logged := quotedCell.FindAllStringSubmatch(page, -1), quotedLog.FindAllStringSubmatch(page, -1)
	if len(cells) == 0 || len(logged) == 0 {
		t.Fatal("docs/guides/troubleshooting.md quotes nothing")
	}
	for _, cell := range append(cells, logged...) {
		for _, quote := range quotedText.FindAllStringSubmatch(cell[1], -1) {
			for part := range strings.SplitSeq(quote[1], "…") {
				if !strings.Contains(literals, strings.TrimSpace(part)) {
					t.Errorf("a guide quotes %q, but no string in the code has %q", quote[1], part)
				}
			}
		}
	}
}

var (
	contractTest = regexp.MustCompile("(● )?`?(Test[A-Z][A-Za-z0-9]+)")
	testDecl     = regexp.MustCompile(`(?m)^func (Test[A-Za-z0-9]+)\(t \*testing\.T\) \{(?: //.*)?\n((?:\t.*\n|\n)*)`)
)

// TestContractNamesTests holds package contract and docs/reference/guarantees.md: every
// rule has a test, the tests exist, and those that are marked run at
// every place.
func TestContractNamesTests(t *testing.T) {
	t.Chdir(moduleRoot)
	bodies := map[string]string{}
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		for _, m := range testDecl.FindAllStringSubmatch(readText(t, path), -1) {
			bodies[m[1]] += m[2]
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	text := readText(t, "docs/reference/guarantees.md")
	rules := listItems(docFrom(t, "internal/call/contract", "Taking and releasing a lock"))
	if len(rules) == 0 {
		t.Fatal("the contract has no rules")
	}
	for _, item := range rules {
		rule, tests, _ := strings.Cut(item, " Tests: ")
		text += "| " + rule + " | " + cmp.Or(tests, "none") + " |\n"
	}
	for line := range strings.Lines(text) {
		cells := strings.Split(strings.Trim(line, "|\n "), " | ")
		if len(cells) != 2 || cells[1] == "tests" {
			continue
		}
		named := contractTest.FindAllStringSubmatch(cells[1], -1)
		if len(named) == 0 {
			t.Errorf("no test for: %s", cells[0])
		}
		for _, m := range named {
			body, there := bodies[m[2]]
			if !there {
				t.Errorf("there is no %s, which shows: %s", m[2], cells[0])
			} else if m[1] != "" && !strings.Contains(body, "eachPlace(t,") && !strings.Contains(body, "eachPlaceIdling(t,") {
				t.Errorf("%s does not run at every place", m[2])
			}
		}
	}
}

func TestErrorsPageHasEachErrorOfTheClient(t *testing.T) {
	t.Chdir(moduleRoot)
	page := readText(t, "docs/reference/errors.md")
	declared := regexp.MustCompile(`(Err\w+) += errors\.New`).FindAllStringSubmatch(readText(t, "client/errors.go"), -1)
	if len(declared) == 0 {
		t.Fatal("client/errors.go declares no errors")
	}
	for _, m := range declared {
		if !strings.Contains(page, "`"+m[1]+"`") {
			t.Errorf("docs/reference/errors.md lacks %s", m[1])
		}
	}
}
