package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// anyHasFlag reports whether cmd, or a command below it, has a flag.
func anyHasFlag(cmd *cobra.Command, name string) bool {
	for _, sub := range cmd.Commands() {
		if anyHasFlag(sub, name) {
			return true
		}
	}
	return cmd.Flag(name) != nil
}

// No test runs a command that stands within a sentence. Its name and its flags must exist.
func TestPagesNameCommandsAndFlagsThatExist(t *testing.T) {
	root := rootCommand()
	quoted, flags := regexp.MustCompile("`((?:raftlock |--)[^`\n]*)`"), regexp.MustCompile(`--([a-z][a-z-]*)`)
	foreign := map[string]bool{"help": true, "no-block": true} // of cobra and systemctl
	for _, name := range strings.Fields("reference/command guides/deployment guides/disasters guides/first-steps guides/migration guides/monitoring guides/operations guides/recipes guides/security guides/tokens guides/troubleshooting") {
		page, err := os.ReadFile("../../docs/" + name + ".md")
		noError(t, err)
		for _, quote := range quoted.FindAllStringSubmatch(string(page), -1) {
			cmd := root
			if args, ok := strings.CutPrefix(quote[1], "raftlock "); ok {
				var rest []string
				if cmd, rest, err = root.Find(strings.Fields(args)); err != nil || cmd.HasSubCommands() && len(rest) > 0 {
					t.Errorf("docs/%s.md: there is no command %s", name, quote[0])
					continue
				}
			}
			for _, flag := range flags.FindAllStringSubmatch(quote[1], -1) {
				if !foreign[flag[1]] && !anyHasFlag(cmd, flag[1]) {
					t.Errorf("docs/%s.md: %s: there is no flag %s", name, quote[0], flag[0])
				}
			}
		}
	}
}
