package compat

import (
	"path/filepath"
	"testing"
)

// A baseline is a release whose users must notice no break.
type baseline struct {
	commit string
	// examples are git pathspecs: the examples, and the packages and pages that their tests need.
	examples []string
	// laterCommands have scenarios, but did not exist yet.
	laterCommands []string
	hasJoin       bool
	// hasRecovery: it has live recoveries, and job controls and histories.
	hasRecovery bool
	// hasGroups: it has the packages group and mutex.
	hasGroups bool
	// hasSticky: its groups announce health, stickiness and capacity.
	hasSticky bool
}

var baselines = []baseline{
	{
		commit:        "f3fc9f5c",
		examples:      []string{"examples", "internal/certs", "internal/certtest", "internal/testport", "README.md", "docs/recipes.md"},
		laterCommands: []string{"secret", "cert", "cron", "jobs", "job", "init", "groups"},
	},
	{
		commit: "1b52ace3",
		examples: []string{
			"examples", "internal/base", "internal/testutil/certtest", "internal/testutil/test*", "README.md", "docs/guides/recipes.md",
			":!internal/*_test.go",
			":!examples/nightly/main_test.go", // it needs the release's own server packages, so this example is only compiled
		},
		laterCommands: []string{"job", "groups"},
		hasJoin:       true,
	},
	{
		commit: "49d9d721",
		examples: []string{
			"examples", "internal/base", "internal/testutil/certtest", "internal/testutil/test*", "README.md", "docs/guides/recipes.md",
			":!internal/*_test.go", ":!examples/nightly/main_test.go",
		},
		laterCommands: []string{"groups"},
		hasJoin:       true,
		hasRecovery:   true,
	},
	{
		commit: "4eb2a16a",
		examples: []string{
			"examples", "internal/base", "internal/testutil/certtest", "internal/testutil/test*", "README.md", "docs/guides/recipes.md",
			":!internal/*_test.go", ":!examples/nightly/*_test.go",
		},
		hasJoin:     true,
		hasRecovery: true,
		hasGroups:   true,
	},
	{
		commit: "cf7d444b",
		examples: []string{
			"examples", "internal/base", "internal/testutil/certtest", "internal/testutil/test*", "README.md", "docs/guides/recipes.md",
			":!internal/*_test.go", ":!examples/nightly/*_test.go",
		},
		hasJoin:     true,
		hasRecovery: true,
		hasGroups:   true,
		hasSticky:   true,
	},
	{
		commit: "30c7e726",
		examples: []string{
			"examples", "internal/base", "internal/testutil/certtest", "internal/testutil/test*", "README.md", "docs/guides/recipes.md",
			":!internal/*_test.go", ":!examples/nightly/*_test.go",
		},
		hasJoin:     true,
		hasRecovery: true,
		hasGroups:   true,
		hasSticky:   true,
	},
	{
		commit: "d219bbd2",
		examples: []string{
			"examples", "internal/base", "internal/testutil/certtest", "internal/testutil/test*", "README.md",
			":!internal/*_test.go", ":!examples/nightly/*_test.go",
			":!examples/service", // it needs SQL drivers, which this module lacks
		},
	},
	{
		commit: "25a96b0a",
		examples: []string{
			"examples", "internal/base", "internal/testutil/certtest", "internal/testutil/test*", "README.md",
			":!internal/*_test.go", ":!examples/nightly/*_test.go", ":!examples/service",
		},
	},
}

func (b baseline) fixture(name string) string { return filepath.Join("testdata", b.commit, name) }

func forEachBaseline(t *testing.T, test func(*testing.T, baseline)) {
	for _, b := range baselines {
		t.Run(b.commit, func(t *testing.T) { test(t, b) })
	}
}
