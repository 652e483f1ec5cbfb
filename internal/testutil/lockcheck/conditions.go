package lockcheck

import (
	"database/sql/driver"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// arguments are the values of a statement's parameters.
type arguments []driver.NamedValue

// value returns the text of an expression that is one literal or parameter.
func (args arguments) value(expression tokens) (text string, ok bool) {
	t := expression.at(0)
	switch {
	case len(expression) == 2 && t.is("-"):
		text, ok = args.value(expression[1:])
		return "-" + text, ok
	case len(expression) == 2 && t.is("cast"):
		inner := expression[1].inner
		return args.value(inner[:inner.index("as")])
	case len(expression) != 1:
		return "", false
	case t.kind != parameter:
		return t.text, t.kind == literal
	}
	for i, arg := range args {
		if arg.Name == t.text || strconv.Itoa(i+1) == t.text {
			return textOf(arg.Value), true
		}
	}
	return "", false
}

// textOf returns the same text for a value as for its literal, whatever its type.
func textOf(value any) string {
	if plain, err := driver.DefaultParameterConverter.ConvertValue(value); err == nil {
		value = plain
	}
	switch v := value.(type) {
	case nil:
		return null
	case bool:
		return boolText(v)
	case []byte:
		return string(v)
	}
	return fmt.Sprint(value)
}

// values has a value for each of some columns.
type values map[string]string

// contradict reports whether no row can have both.
func (v values) contradict(other values) bool {
	for column, value := range v {
		if theirs, ok := other[column]; ok && theirs != value {
			return true
		}
	}
	return false
}

func (v values) within(other values) bool {
	for column, value := range v {
		if theirs, ok := other[column]; !ok || theirs != value {
			return false
		}
	}
	return true
}

// where returns a WHERE clause with a space in front, or "". It identifies rows, so it leaves out
// NULL, with which an ORM hides deleted rows in some statements only.
func (v values) where() string {
	var terms []string
	for _, column := range slices.Sorted(maps.Keys(v)) {
		if v[column] != null {
			terms = append(terms, fmt.Sprintf("%s = %q", column, v[column]))
		}
	}
	if terms == nil {
		return ""
	}
	return " where " + strings.Join(terms, " and ")
}

// conditions are the terms of a WHERE clause that AND joins.
type conditions struct {
	equal  values
	others []tokens
}

func (args arguments) conditions(clause tokens) conditions {
	c := conditions{equal: values{}}
	c.add(clause, args)
	return c
}

func (c *conditions) add(clause tokens, args arguments) {
	if clause.has("or") {
		c.others = append(c.others, clause)
		return
	}
	for _, term := range clause.split("and") {
		if len(term) == 1 && term[0].kind == group {
			c.add(term[0].inner, args)
		} else if column, value, ok := args.equality(term); ok {
			c.equal[column] = value
		} else {
			c.others = append(c.others, term)
		}
	}
}

func (args arguments) equality(term tokens) (column, value string, ok bool) {
	first, last := term[0], term[len(term)-1]
	switch {
	case len(term) == 1:
		return first.text, boolText(true), first.isName()
	case len(term) == 2 && first.is("not"):
		return last.text, boolText(false), last.isName()
	case first.isName() && term[1].is("=", "is"):
		value, ok = args.value(term[2:])
		return first.text, value, ok
	case first.isName() && term[1].is("in"):
		value, ok = args.value(last.inner)
		return first.text, value, ok
	case last.isName() && term[len(term)-2].is("="):
		value, ok = args.value(term[:len(term)-2])
		return last.text, value, ok
	}
	return "", "", false
}
