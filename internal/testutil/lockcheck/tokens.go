package lockcheck

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

type tokenKind int

const (
	symbol    tokenKind = iota
	word                // a keyword, or a name without quotes
	name                // with quotes or a qualifier, so it is no keyword
	literal             // its text has no quotes
	parameter           // its text is its position from 1 on, or its name
	group               // in parentheses
)

// null is the text of NULL. No string of a text column equals it.
const null = "\x00"

// token is a piece of SQL. Words and names are in lower case.
type token struct {
	kind      tokenKind
	text      string
	qualifier string // of a name, as "t" in t.column
	inner     tokens // of a group
}

type tokens []token

var lexeme = regexp.MustCompile(`(?s)--[^\n]*|/\*.*?\*/|::\s*\w+(?:\([\d, ]+\))?(?:\[\])*|'(?:[^']|'')*'|"[^"]*"|` + "`[^`]*`" +
	`|\$\$.*?\$\$|\?\d*|[$:@]\w+|\d+(?:\.\d+)?|[\pL_][\pL\d_$]*|[<>!]=|<>|\S`)

// lexer reads the lexemes of a text, without comments and casts.
type lexer struct {
	rest      []string
	questions int // the parameters "?" so far
}

// lex returns the tokens of each statement in a text.
func lex(text string) []tokens {
	l := lexer{rest: slices.DeleteFunc(lexeme.FindAllString(text, -1), func(s string) bool {
		return strings.HasPrefix(s, "--") || strings.HasPrefix(s, "/*") || strings.HasPrefix(s, "::")
	})}
	return l.untilClosed().split(";")
}

func (l *lexer) untilClosed() (all tokens) {
	for len(l.rest) > 0 {
		text := l.rest[0]
		l.rest = l.rest[1:]
		if text == ")" {
			break
		}
		t := l.token(text)
		if n := len(all); n >= 2 && all[n-1].is(".") {
			t.kind, t.qualifier, all = name, all[n-2].text, all[:n-2]
		}
		all = append(all, t)
	}
	return all
}

func (l *lexer) token(text string) token {
	lower, first := strings.ToLower(text), text[:1]
	switch {
	case text == "(":
		return token{kind: group, inner: l.untilClosed()}
	case text == "?":
		l.questions++
		return token{kind: parameter, text: strconv.Itoa(l.questions)}
	case lower == "null":
		return token{kind: literal, text: null}
	case lower == "true" || lower == "false":
		return token{kind: literal, text: boolText(lower == "true")}
	case first >= "0" && first <= "9" || strings.HasPrefix(text, "$$"):
		return token{kind: literal, text: text}
	case first == "_" || lower[0] >= 'a' && lower[0] <= 'z' || text[0] >= 0x80:
		return token{kind: word, text: lower}
	case len(text) == 1:
		return token{text: text}
	case first == "'":
		return token{kind: literal, text: strings.ReplaceAll(text[1:len(text)-1], "''", "'")}
	case first == `"` || first == "`":
		return token{kind: name, text: lower[1 : len(lower)-1]}
	case strings.Contains("?$:@", first):
		return token{kind: parameter, text: text[1:]}
	}
	return token{text: text}
}

func boolText(b bool) string {
	if b {
		return "1"
	}
	return "0"
}

// is reports whether t is one of these keywords or symbols.
func (t token) is(texts ...string) bool {
	return (t.kind == word || t.kind == symbol) && slices.Contains(texts, t.text)
}

func (t token) isName() bool { return t.kind == word || t.kind == name }

// at returns the zero token if there is none.
func (ts tokens) at(i int) token {
	if i < 0 || i >= len(ts) {
		return token{}
	}
	return ts[i]
}

// index returns the position of the first of these keywords outside of parentheses, or len(ts).
func (ts tokens) index(texts ...string) int {
	if i := slices.IndexFunc(ts, func(t token) bool { return t.is(texts...) }); i >= 0 {
		return i
	}
	return len(ts)
}

func (ts tokens) has(texts ...string) bool { return ts.index(texts...) < len(ts) }

// clause returns what follows a keyword, up to the first of ends.
func (ts tokens) clause(keyword string, ends ...string) tokens {
	rest := ts[min(ts.index(keyword)+1, len(ts)):]
	return rest[:rest.index(ends...)]
}

// split leaves out empty parts.
func (ts tokens) split(separator string) (parts []tokens) {
	for len(ts) > 0 {
		i := ts.index(separator)
		if i > 0 {
			parts = append(parts, ts[:i])
		}
		ts = ts[min(i+1, len(ts)):]
	}
	return parts
}

// names returns the words and names, also those in parentheses.
func (ts tokens) names() (names []string) {
	for _, t := range ts {
		if t.isName() {
			names = append(names, t.text)
		}
		names = append(names, t.inner.names()...)
	}
	return names
}

func (ts tokens) mentions(names ...string) bool {
	return slices.ContainsFunc(ts, func(t token) bool {
		return t.isName() && slices.Contains(names, t.text) || t.inner.mentions(names...)
	})
}

func (ts tokens) hasParameter() bool {
	return slices.ContainsFunc(ts, func(t token) bool { return t.kind == parameter || t.inner.hasParameter() })
}
