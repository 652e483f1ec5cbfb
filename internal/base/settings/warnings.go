package settings

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/raftlock/raftlock/internal/base/parse"
)

// trailingComment matches a value with a # after white space, or in place of the value. As in a
// shell, a # inside the value's quotes begins no comment.
var trailingComment = regexp.MustCompile(`^\s*(("[^"]*"|'[^']*'|[^"'\s]).*[ \t]#|#\s)`)

// Warnings names the variables that probably do not mean what their author has meant. It shows no values.
func Warnings() (warnings []string) {
	known := all()
	for _, entry := range slices.Sorted(slices.Values(os.Environ())) {
		name, value, _ := strings.Cut(entry, "=")
		if value == "" || !strings.HasPrefix(strings.ToUpper(name), prefix) {
			continue
		}
		switch meant, found := closest(name, known); {
		case !found:
		case name != meant.Variable():
			warnings = append(warnings, fmt.Sprintf("the variable %q is unknown, and has no effect: did you mean %s?", name, meant.Variable()))
		case meant.Name != "secret" && meant.Name != "lock" && trailingComment.MatchString(value): // a secret may have comments, and the command sets the lock
			warnings = append(warnings, name+` ends in a "# comment", which counts as part of its value: env files of Docker and systemd need comments on their own lines. `+
				"If the value is intended, or a member already has data under it, put it in quotes")
		case slices.Contains([]string{"arbiter-grace", "voter-grace", "leave-timeout"}, meant.Name) && isZero(value):
			warnings = append(warnings, name+" is 0, which means its default: it turns nothing off")
		}
	}
	return warnings
}

func isZero(duration string) bool {
	d, err := parse.Duration(parse.Unquote(duration))
	return err == nil && d == 0
}

// serviceLink matches the variables that Kubernetes sets for a Service such as raftlock-client.
var serviceLink = regexp.MustCompile(`_PORT$|_PORT_\d+_|_SERVICE_(HOST$|PORT_)`)

// closest returns the setting whose variable differs from name by at most a slip of the hand, or else
// the longest one to which name adds words.
func closest(name string, known []Setting) (meant Setting, found bool) {
	name = strings.ToUpper(name)
	if serviceLink.MatchString(name) {
		return Setting{}, false
	}
	bare := strings.TrimSuffix(strings.TrimSuffix(name, "_FILE"), "_PATH")
	least := 3
	for _, s := range known {
		edits := distance(name, s.Variable())
		if s.Path {
			edits = min(edits, 1+distance(bare, s.Variable()))
		}
		if edits < least && (edits < 2 || len(s.Name) > 5) { // two edits make another word of a short one
			meant, found, least = s, true, edits
		}
	}
	if found {
		return meant, true
	}
	for _, s := range known {
		if strings.HasPrefix(name, s.Variable()+"_") && len(s.Name) > len(meant.Name) {
			meant, found = s, true
		}
	}
	return meant, found
}

// distance counts the bytes to add, drop, replace or swap with a neighbour, to get from a to b.
func distance(a, b string) int {
	var before, above []int
	for i := range len(a) + 1 {
		row := make([]int, len(b)+1)
		for j := range row {
			switch {
			case i == 0 || j == 0:
				row[j] = i + j
			case a[i-1] == b[j-1]:
				row[j] = above[j-1]
			case i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1]:
				row[j] = 1 + min(before[j-2], above[j], row[j-1])
			default:
				row[j] = 1 + min(above[j-1], above[j], row[j-1])
			}
		}
		before, above = above, row
	}
	return above[len(b)]
}
