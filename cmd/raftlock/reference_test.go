package main

import (
	"fmt"
	"os"
	"regexp"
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

// commandReference renders the help of all commands as Markdown. It lists the connection flags once.
func commandReference() string {
	var page strings.Builder
	commands, connection := commandsBelow(rootCommand()), &cobra.Command{}
	new(connect.Flags).Register(connection)

	page.WriteString("\n| Command | Purpose |\n|---|---|\n")
	for _, cmd := range commands {
		fmt.Fprintf(&page, "| [%s](#%s) | %s |\n", cmd.CommandPath(), strings.ReplaceAll(cmd.CommandPath(), " ", "-"), markdown(cmd.Short))
	}
	page.WriteString("\n### Connection flags\n\n" + flagTable(connection, nil))
	for _, cmd := range commands {
		description := cmd.Long
		if description == "" {
			description = cmd.Short + "."
		}
		fmt.Fprintf(&page, "### %s\n\n    %s\n\n%s\n\n", cmd.CommandPath(), cmd.UseLine(), markdown(description))
		if cmd.Example != "" {
			fmt.Fprintf(&page, "Examples:\n\n%s\n\n", markdown(cmd.Example))
		}
		if cmd.Flag("endpoints") == nil {
			page.WriteString(flagTable(cmd, nil))
		} else {
			page.WriteString(flagTable(cmd, connection) + "It also takes the [connection flags](#connection-flags).\n\n")
		}
	}
	return page.String()
}

var flagUsage = regexp.MustCompile(`(?s)^(.*?)(?:; default: (.*?))?(?: \[\$(\w+)\])?$`)

// flagTable lists the flags of cmd, without those of except, which may be nil.
func flagTable(cmd, except *cobra.Command) string {
	var rows strings.Builder
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		if flag.Hidden || except != nil && except.Flag(flag.Name) != nil {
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
		fmt.Fprintf(&rows, "| `%s` | %s | %s | %s |\n", strings.TrimSpace("--"+flag.Name+" "+argument), meaning, preset, variable)
	})
	if rows.Len() == 0 {
		return ""
	}
	return "| Flag | Description | Default | Variable |\n|---|---|---|---|\n" + rows.String() + "\n"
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
