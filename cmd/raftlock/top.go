package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
	"github.com/raftlock/raftlock/internal/base/quote"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/internal/serve/overview"
)

func topCommand() *cobra.Command {
	t := &top{}
	cmd := &cobra.Command{
		Use:   "top [SEARCH]",
		Short: "Show members, locks and queues, live",
		Long: `Shows the status page in the terminal: problems such as deadlocks, the members, the locks with
their holders and queues, the most contended locks of the last hour, and recent events.
The live view is cut to the terminal's height; --once shows all of it. Press Ctrl-C to quit.

SEARCH matches any part of a name or a holder, in any case. If it contains * or ?, it must match
the whole name. It does not hide problems, or the locks that they name.

With --once or --json, or if the output is not a terminal, top prints one view and exits.
The exit code is then 69 if no member answers.`,
		Example: `  raftlock top
  raftlock top report --once`,
		Args: cobra.MaximumNArgs(1),
		RunE: t.run,
	}
	cmd.Flags().BoolVar(&t.once, "once", false, "print one view and exit")
	cmd.Flags().BoolVar(&t.json, "json", false, "print one view as a JSON object")
	t.Register(cmd)
	t.RegisterLocal(cmd)
	return cmd
}

type top struct {
	connect.Flags
	once, json bool
}

func (t *top) run(cmd *cobra.Command, args []string) (err error) {
	locks, err := t.Dial()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, locks.Close()) }()
	search, out := strings.Join(args, ""), cmd.OutOrStdout()
	if _, _, terminal := view.TerminalSize(out); t.once || t.json || !terminal {
		return t.print(out, overview.Read(cmd.Context(), locks, search))
	}
	for state := range overview.Follow(cmd.Context(), locks, search) {
		var text bytes.Buffer
		if err := printView(&text, state); err != nil {
			return err
		}
		width, height, _ := view.TerminalSize(out)
		if _, err := io.WriteString(out, redraw(text.String(), width, height)); err != nil {
			return err
		}
	}
	return nil
}

func (t *top) print(out io.Writer, state overview.View) error {
	switch {
	case state.StatusError != "":
		text := "cannot read the status: " + connect.Reason(errors.New(state.StatusError))
		if connect.NotAdmitted(state.Cause) {
			return exit.New(exit.Failed, errors.New(text))
		}
		return connect.Unreached(text)
	case t.json:
		return view.PrintJSON(out, state)
	}
	return printView(out, state)
}

// redraw paints text over the screen without flicker, and cuts what does not fit. It wraps
// findings, because a part of a command could release another grant.
func redraw(text string, width, height int) string {
	const home, clearLine, clearBelow = "\x1b[H", "\x1b[K", "\x1b[J"
	var screen strings.Builder
	screen.WriteString(home)
	for line := range strings.Lines(text) {
		runes := []rune(strings.TrimSuffix(line, "\n"))
		rows := [][]rune{runes[:min(len(runes), width-1)]}
		if strings.HasPrefix(line, findingIndent) {
			rows = slices.Collect(slices.Chunk(runes, max(1, width-1)))
		}
		if height -= len(rows); height <= 0 {
			break
		}
		for _, row := range rows {
			screen.WriteString(string(row) + clearLine + "\n")
		}
	}
	return screen.String() + clearBelow
}

func printView(out io.Writer, v overview.View) error {
	text := []string{v.Summary}
	for _, f := range v.Findings {
		text = append(text, findingLines(f)...)
	}
	source := "As seen by " + view.OrDash(printable(v.Member))
	if !v.CountsHidden {
		source += fmt.Sprintf(": %d held, %d waiting in the cluster, %.1f grants/s", v.Held, v.Waiters, v.GrantsPerSecond)
	}
	text = append(text, "", source, "")
	if _, err := fmt.Fprintln(out, strings.Join(text, "\n")); err != nil {
		return err
	}
	if err := view.Table(out, memberRows(v.Members)); err != nil {
		return err
	}
	if err := printGroups(out, v.Groups); err != nil {
		return err
	}
	if err := printLocks(out, v.Table); err != nil {
		return err
	}
	return view.PrintHistory(out, v.History, view.UTCTime) // as in the findings
}

// findingIndent begins each line of a finding.
const findingIndent = "  "

func findingLines(f overview.Finding) []string {
	mark := "! "
	if f.Level == overview.Info {
		mark = "i "
	}
	lines := append([]string{mark + f.Text}, f.Advice...)
	if f.Command != "" {
		lines = append(lines, "To free the lock at once: "+f.Command, f.Risk)
	}
	for i, line := range lines {
		if i > 0 {
			line = "  " + line
		}
		lines[i] = findingIndent + printable(line)
	}
	return lines
}

func printLocks(out io.Writer, v overview.Table) error {
	heading := fmt.Sprintf("%d of %d locks", len(v.Locks), v.Matching)
	if v.LocksError != "" {
		heading = "The locks cannot be listed now."
	}
	if v.LocksError != "" && !v.ReadAt.IsZero() {
		heading += " This list is from " + view.UTCTime(&v.ReadAt) + "."
	}
	if v.SearchNote != "" {
		heading += ". " + printable(v.SearchNote)
	}
	if _, err := fmt.Fprintf(out, "\n%s\n", heading); err != nil || len(v.Locks) == 0 {
		return err
	}
	return view.Table(out, lockRows(v.Locks))
}

// printGroups gives each group one row: raftlock groups has the instances.
func printGroups(out io.Writer, groups []grouprecord.Status) error {
	if len(groups) == 0 {
		return nil
	}
	rows := [][]string{{"GROUP", "LEADER", "INSTANCES", "ITEMS", "UNOWNED"}}
	for _, g := range groups {
		rows = append(rows, []string{g.Name, view.OrDash(g.Leader), fmt.Sprint(len(g.Instances)), fmt.Sprint(g.Items), fmt.Sprint(g.Unowned)})
	}
	if _, err := fmt.Fprintln(out); err != nil {
		return err
	}
	return view.Table(out, rows)
}

func memberRows(members []overview.Member) [][]string {
	rows := [][]string{{"MEMBER", "ROLE", "LAG", "DISK", "STATE"}}
	for _, m := range members {
		lag, disk, state := "-", "-", "serving"
		if m.Lag != nil {
			lag = fmt.Sprint(*m.Lag)
		}
		if m.Disk > 0 {
			disk = time.Duration(m.Disk * float64(time.Second)).Round(100 * time.Microsecond).String()
		}
		switch {
		case m.Transition != "":
			state = m.Transition
		case !m.Answers:
			state = "no answer"
		case m.Problem != "":
			state = "not serving"
		}
		rows = append(rows, []string{printable(m.Name), view.OrDash(printable(m.Role)), lag, disk, state})
	}
	return rows
}

func lockRows(locks []overview.Lock) [][]string {
	rows := [][]string{{"LOCK", "HOLDER", "HELD", "LEFT", "WAITERS", "QUEUE"}}
	for _, l := range locks {
		var queue []string
		for _, w := range l.Queue {
			queue = append(queue, fmt.Sprintf("%s (%s)", view.WithCaller(diagnostics.ShortName(w.Client), w.Caller), overview.Span(w.Waited)))
		}
		if l.Lead && len(queue) > 0 {
			queue[0] = "standby: " + queue[0]
		}
		holder := printable(view.WithCaller(diagnostics.ShortName(l.Holder), l.Caller))
		if l.Holders > 1 {
			holder += fmt.Sprintf(" +%d", l.Holders-1)
		}
		rows = append(rows, []string{
			printable(l.Name), holder, overview.Span(l.HeldFor), view.Span(l.Left), fmt.Sprint(l.Waiters),
			view.OrDash(printable(strings.Join(queue, ", "))),
		})
	}
	return rows
}

// printable keeps names that clients chose from sending commands to the terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if quote.IsHarmful(r) {
			return unicode.ReplacementChar
		}
		return r
	}, text)
}
