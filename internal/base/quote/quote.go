// Package quote puts names that users have chosen into texts for people, and into commands for a shell.
package quote

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// IsHarmful reports whether a character can command a terminal, or reorder the text around it.
func IsHarmful(r rune) bool { return unicode.In(r, unicode.Cc, unicode.Bidi_Control) }

// DirectionMarks replaces each character that reorders text by its escape, such as \u202e.
func DirectionMarks(text string) string {
	var escaped strings.Builder
	for _, r := range text {
		if unicode.Is(unicode.Bidi_Control, r) {
			fmt.Fprintf(&escaped, `\u%04x`, r)
		} else {
			escaped.WriteRune(r)
		}
	}
	return escaped.String()
}

// Command is a line to paste into a POSIX shell. It runs raftlock's verb with the names as its arguments.
// The verb and the flags are the caller's own words, and flags may be "".
func Command(verb, flags string, names ...string) string {
	words, looksLikeFlag := make([]string, len(names)), false
	for i, name := range names {
		words[i], looksLikeFlag = word(name), looksLikeFlag || strings.HasPrefix(name, "-")
	}
	arguments := strings.Join(words, " ")
	if looksLikeFlag {
		return strings.TrimSpace("raftlock "+verb+" "+flags) + " -- " + arguments
	}
	return strings.TrimSpace("raftlock " + verb + " " + arguments + " " + flags)
}

var plainWord = regexp.MustCompile(`^[\w./:-]+$`)

// word lets printf write harmful characters, so that the line reads as it runs. A shell would drop a newline there.
func word(name string) string {
	if plainWord.MatchString(name) {
		return name
	}
	var quoted strings.Builder
	for _, r := range name {
		switch {
		case r == '\'':
			quoted.WriteString(`'\''`)
		case IsHarmful(r) && r != '\n':
			quoted.WriteString(`'"$(printf '`)
			for _, b := range []byte(string(r)) {
				fmt.Fprintf(&quoted, `\%03o`, b)
			}
			quoted.WriteString(`')"'`)
		default:
			quoted.WriteRune(r)
		}
	}
	return "'" + quoted.String() + "'"
}
