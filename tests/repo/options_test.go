package repo

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// optionDecl matches an exported function that begins with "With", or returns an option.
var optionDecl = regexp.MustCompile(`(?m)^func (?:(With\w+)\(|([A-Z]\w*)\(.*\) \w*Option \{)`)

func TestEveryOptionIsInTheTableOfItsPage(t *testing.T) {
	t.Chdir(moduleRoot)
	for dir, tables := range map[string]string{
		"client":   section(t, "docs/guides/locks.md", "Options") + section(t, "docs/guides/remote.md", "The published API"),
		"fence":    section(t, "docs/guides/fencing.md", "Options"),
		"mutex":    section(t, "docs/guides/recipes.md", "Hot locks"),
		"group":    section(t, "docs/guides/groups.md", "Options"),
		"schedule": section(t, "docs/guides/jobs.md", "Options"),
	} {
		for _, option := range optionsOf(t, dir) {
			if !strings.Contains(tables, "\n| `"+option+"(") {
				t.Errorf("%s.%s has no row in the option table of its guide", dir, option)
			}
		}
	}
}

func optionsOf(t *testing.T, dir string) (options []string) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if isTest(name) {
			continue
		}
		for _, m := range optionDecl.FindAllStringSubmatch(readText(t, name), -1) {
			options = append(options, m[1]+m[2])
		}
	}
	if len(options) == 0 {
		t.Fatalf("found no options in %s", dir)
	}
	return options
}
