package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
)

const (
	referencePage = "../../docs/reference/command.md"
	regenerate    = "go test ./cmd/raftlock -run TestCommandReferenceIsCurrent -rewrite"
	generatedFrom = "<!-- Generated from the help texts. To update: " + regenerate + " -->\n"
	generatedTo   = "<!-- End of the generated part. -->\n"
)

func TestCommandReferenceIsCurrent(t *testing.T) {
	page, err := os.ReadFile(referencePage)
	noError(t, err)
	// Git may check the page out with CRLF on Windows.
	head, rest, _ := strings.Cut(strings.ReplaceAll(string(page), "\r\n", "\n"), generatedFrom)
	got, tail, found := strings.Cut(rest, generatedTo)
	if !found {
		t.Fatalf("%s lacks these lines:\n%s%s", referencePage, generatedFrom, generatedTo)
	}
	want := commandReference()
	if *rewrite {
		noError(t, os.WriteFile(referencePage, []byte(head+generatedFrom+want+generatedTo+tail), 0o644))
	} else if got != want {
		t.Errorf("docs/reference/command.md differs from the help texts. Regenerate it with:\n\t%s", regenerate)
	}
}

func TestEveryCommandHasHelpWithAnExample(t *testing.T) {
	for _, cmd := range commandsBelow(rootCommand()) {
		if cmd.Name() != "demo" && cmd.Name() != "version" { // they take no arguments or flags
			wantRun(t, 0, "Examples:", append(strings.Fields(cmd.CommandPath())[1:], "--help")...)
		}
	}
}

func commandsBelow(parent *cobra.Command) (all []*cobra.Command) {
	for _, cmd := range parent.Commands() {
		all = append(append(all, cmd), commandsBelow(cmd)...)
	}
	return all
}

// commandReference renders the help of all commands as Markdown. It lists each flag that several commands
// share once, and leaves those of serve to the page of settings.
func commandReference() string {
	var page strings.Builder
	commands, connection := commandsBelow(rootCommand()), &cobra.Command{}
	new(connect.Flags).Register(connection)
	shared := sharedFlags(commands, connection)

	var links []string
	for _, cmd := range rootCommand().Commands() {
		links = append(links, fmt.Sprintf("[`%[1]s`](#raftlock-%[1]s)", cmd.Name()))
	}
	page.WriteString("\n" + strings.Join(links, ", ") + "\n")
	page.WriteString("\n### Connection flags\n\n" + flagTable(flagRows(connection, nil)))
	page.WriteString("### Shared flags\n\nEach command names those that it takes.\n\n" + flagTable(shared))
	for _, cmd := range commands {
		fmt.Fprintf(&page, "### %s\n\n    %s\n\n%s\n\n", cmd.CommandPath(), cmd.UseLine(), markdown(cmp.Or(cmd.Long, cmd.Short+".")))
		if cmd.Example != "" {
			fmt.Fprintf(&page, "Examples:\n\n%s\n\n", markdown(cmd.Example))
		}
		page.WriteString(flagsOf(cmd, connection, shared))
	}
	return page.String()
}

// A flagRow has the columns of flagColumns.
type flagRow [4]string

var flagColumns = flagRow{"Flag", "Description", "Default", "Variable"}

func (r flagRow) name() string { return strings.Fields(strings.Trim(r[0], "`"))[0] }

// sharedFlags returns the most common meaning of each flag, if several commands have it.
func sharedFlags(commands []*cobra.Command, connection *cobra.Command) []flagRow {
	uses, commonest := map[flagRow]int{}, map[string]flagRow{}
	for _, cmd := range commands {
		for _, row := range flagRows(cmd, connection) {
			uses[row]++
			if uses[row] > max(1, uses[commonest[row.name()]]) {
				commonest[row.name()] = row
			}
		}
	}
	return slices.SortedFunc(maps.Values(commonest), func(a, b flagRow) int { return cmp.Compare(a[0], b[0]) })
}

func flagsOf(cmd, connection *cobra.Command, shared []flagRow) string {
	if cmd.Name() == "serve" {
		return "[Settings](settings.md) lists its flags.\n\n"
	}
	var own []flagRow
	var more []string
	for _, row := range flagRows(cmd, connection) {
		if slices.Contains(shared, row) {
			more = append(more, "[`"+row.name()+"`](#shared-flags)")
		} else {
			own = append(own, row)
		}
	}
	if cmd.Flag("endpoints") != nil {
		more = append(more, "the [connection flags](#connection-flags)")
	}
	switch {
	case len(more) == 0:
		return flagTable(own)
	case len(own) == 0:
		return "Flags: " + strings.Join(more, ", ") + ".\n\n"
	}
	return flagTable(own) + "More flags: " + strings.Join(more, ", ") + ".\n\n"
}

var flagUsage = regexp.MustCompile(`(?s)^(.*?)(?:; default: (.*?))?(?: \[\$(\w+)\])?$`)

// flagRows describes the flags of cmd. If it connects to a cluster, those of connection are left out.
func flagRows(cmd, connection *cobra.Command) (rows []flagRow) {
	connects := connection != nil && cmd.Flag("endpoints") != nil
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		if flag.Hidden || connects && connection.Flag(flag.Name) != nil {
			return
		}
		argument, usage := pflag.UnquoteUsage(flag)
		parts := flagUsage.FindStringSubmatch(usage)
		meaning, preset, variable := markdown(parts[1]), markdown(parts[2]), markdown(parts[3])
		switch value := strings.Trim(flag.DefValue, "[]"); value {
		case "", "0", "0s", "false": // the help omits these, too
		default:
			preset = value
		}
		rows = append(rows, flagRow{"`" + strings.TrimSpace("--"+flag.Name+" "+argument) + "`", meaning, preset, variable})
	})
	return rows
}

// flagTable leaves out the columns that are empty.
func flagTable(rows []flagRow) string {
	if len(rows) == 0 {
		return ""
	}
	lines := slices.Repeat([]string{"|"}, len(rows)+2)
	for column, title := range flagColumns {
		if !slices.ContainsFunc(rows, func(row flagRow) bool { return row[column] != "" }) {
			continue
		}
		lines[0] += " " + title + " |"
		lines[1] += "---|"
		for i, row := range rows {
			lines[i+2] += " " + row[column] + " |"
		}
	}
	return strings.Join(lines, "\n") + "\n\n"
}

var (
	codeInHelp = regexp.MustCompile(`--[a-z][a-z-]*|[A-Z]+_[A-Z_]+|\w*\*`)
	pageInHelp = regexp.MustCompile(`docs/([\w/-]+\.md)`)
)

// markdown turns indented lines into code blocks. Elsewhere it marks flags and variables as code, and links pages.
func markdown(help string) string {
	var text strings.Builder
	for line := range strings.Lines(help) {
		if strings.HasPrefix(line, "  ") {
			text.WriteString("  " + line)
		} else {
			text.WriteString(pageInHelp.ReplaceAllString(codeInHelp.ReplaceAllString(line, "`$0`"), "[$0](../$1)"))
		}
	}
	return text.String()
}
