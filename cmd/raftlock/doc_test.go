package main

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/settings"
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
	root.InitDefaultHelpCmd()
	quoted, flags := regexp.MustCompile("`((?:raftlock |--)[^`\n]*)`"), regexp.MustCompile(`--([a-z][a-z-]*)`)
	// These are of cobra, systemctl, docker, the Cloud SQL Auth Proxy and Atlas.
	foreign := map[string]bool{
		"help": true, "no-block": true, "network": true, "stop-timeout": true, "min-sigterm-delay": true, "max-sigterm-delay": true,
		"allow-dirty": true, "exclude": true,
	}
	pages, err := filepath.Glob("../../docs/*/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("no pages: %v", err)
	}
	for _, name := range append(pages, "../../contrib/README.md", "doc.go", "../../embed/doc.go", "../../arbiter/doc.go") {
		page, err := os.ReadFile(name)
		noError(t, err)
		for _, quote := range quoted.FindAllStringSubmatch(string(page), -1) {
			cmd := root
			if args, ok := strings.CutPrefix(quote[1], "raftlock "); ok {
				var rest []string
				if cmd, rest, err = root.Find(strings.Fields(args)); err != nil || cmd.HasSubCommands() && len(rest) > 0 {
					t.Errorf("%s: there is no command %s", name, quote[0])
					continue
				}
			}
			for _, flag := range flags.FindAllStringSubmatch(quote[1], -1) {
				if !foreign[flag[1]] && !anyHasFlag(cmd, flag[1]) {
					t.Errorf("%s: %s: there is no flag %s", name, quote[0], flag[0])
				}
			}
		}
	}
}

func settingsPage(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/reference/settings.md")
	noError(t, err)
	return string(page)
}

func TestSettingsPageHasEachFlagWithVariableAndDefault(t *testing.T) {
	page, usage := strings.ReplaceAll(settingsPage(t), "`", ""), regexp.MustCompile(`(?:default: (.*))? \[\$(\w+)\]$`)
	serveCommand().Flags().VisitAll(func(flag *pflag.Flag) {
		help := usage.FindStringSubmatch(flag.Usage)
		if help == nil {
			t.Fatalf("--%s has no variable", flag.Name)
		}
		want := help[1]
		if want == "" && flag.Value.Type() == "string" {
			want = flag.DefValue
		}
		_, rest, found := strings.Cut(page, "| --"+flag.Name+" | "+help[2]+" |")
		cell, _, _ := strings.Cut(rest, "|")
		if !found || !strings.Contains(cell, want+" ") && !strings.Contains(cell, want+",") {
			t.Errorf("no row has --%s, %s and the default %q", flag.Name, help[2], want)
		}
	})
}

// The page's first three columns are the table that serve and ConfigFromEnv read.
func TestSettingsPageHasTheRowsOfTheTable(t *testing.T) {
	var page, table []string
	for _, row := range regexp.MustCompile(`(?m)^\|([^|]*)\| --(\S+) \| (\S+) \|`).FindAllStringSubmatch(strings.ReplaceAll(settingsPage(t), "`", ""), -1) {
		page = append(page, strings.TrimSpace(row[1])+" "+row[2]+" "+row[3])
	}
	for _, s := range settings.Member() {
		table = append(table, s.Field+" "+s.Name+" "+s.Variable())
	}
	if !slices.Equal(page, table) {
		t.Errorf("the page has\n%q\nand the table has\n%q", page, table)
	}
}

func TestSettingsPageHasEachField(t *testing.T) {
	member, remote, _ := strings.Cut(settingsPage(t), "## A remote client")
	var check func(text, prefix string, config reflect.Type)
	check = func(text, prefix string, config reflect.Type) {
		for field := range config.Fields() {
			switch name := prefix + field.Name; {
			case !field.IsExported() || regexp.MustCompile(`(?m)^\|[^|]*`+"`"+name+"`").MatchString(text):
			case field.Type.Kind() == reflect.Struct:
				check(text, name+".", field.Type)
			default:
				t.Errorf("no row has %s of %v", name, config)
			}
		}
	}
	check(member, "", reflect.TypeFor[embed.Config]())
	check(remote, "", reflect.TypeFor[client.Config]())
}
