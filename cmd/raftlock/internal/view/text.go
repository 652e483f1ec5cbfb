package view

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	"github.com/raftlock/raftlock/internal/base/quote"
)

func instant(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	utc := t.UTC()
	return &utc
}

// seconds are what is left until then, to the millisecond.
func seconds(then, now time.Time) float64 {
	if then.IsZero() {
		return 0
	}
	return max(0, then.Sub(now)).Round(time.Millisecond).Seconds()
}

// Span shows seconds to people.
func Span(seconds float64) string {
	d := time.Duration(seconds * float64(time.Second))
	if d >= 10*time.Second {
		return d.Round(time.Second).String()
	}
	return d.Round(100 * time.Millisecond).String()
}

// ClockTime shows an instant in local time, or a dash for nil.
func ClockTime(t *time.Time) string {
	if t == nil {
		return "-"
	}
	return t.Local().Format("2006-01-02 15:04:05")
}

// UTCTime shows an instant with its zone.
func UTCTime(t *time.Time) string { return t.UTC().Format(time.DateTime + " MST") }

// Pairs shows a map in the order of its keys.
func Pairs(m map[string]string) string {
	var list []string
	for _, key := range slices.Sorted(maps.Keys(m)) {
		list = append(list, Harmless(key)+"="+Harmless(m[key]))
	}
	return strings.Join(list, " ")
}

// Harmless quotes a text that has harmful characters.
func Harmless(text string) string {
	if strings.ContainsFunc(text, quote.IsHarmful) {
		return strconv.Quote(text)
	}
	return text
}

// OrDash is what stands in a column that has nothing to say.
func OrDash(text string) string {
	if text == "" {
		return "-"
	}
	return text
}

// Table writes rows in columns, the first row being their names. It makes each cell harmless.
func Table(out io.Writer, rows [][]string) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = Harmless(cell)
		}
		// A cell that ends its line has no tab: nothing is padded behind it.
		if _, err := fmt.Fprintln(w, strings.Join(cells, "\t")); err != nil {
			return err
		}
	}
	return w.Flush()
}

// PrintJSON writes a value as people can read it, too.
func PrintJSON(out io.Writer, value any) error { return printJSON(out, value, "  ") }

// PrintJSONLine writes a value in one line.
func PrintJSONLine(out io.Writer, value any) error { return printJSON(out, value, "") }

// printJSON also escapes the harmful characters from DEL on, which package json leaves raw.
// They occur only inside strings, and all fit into four digits.
func printJSON(out io.Writer, value any, indent string) error {
	var raw, escaped strings.Builder
	e := json.NewEncoder(&raw)
	e.SetIndent("", indent)
	e.SetEscapeHTML(false)
	if err := e.Encode(value); err != nil {
		return err
	}
	for _, r := range raw.String() {
		if r >= unicode.MaxASCII && quote.IsHarmful(r) {
			fmt.Fprintf(&escaped, `\u%04x`, r)
		} else {
			escaped.WriteRune(r)
		}
	}
	_, err := io.WriteString(out, escaped.String())
	return err
}
