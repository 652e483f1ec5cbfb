// Package errtext removes what wrapping has repeated in the text of an error.
package errtext

import "strings"

// Prefix begins the text of the library's exported errors.
const Prefix = "raftlock: "

// Tidy returns err with Prefix only at its start, and without the words of a layer that the next
// one repeats. The result wraps err, or is err if there is nothing to remove. Call it where an
// error leaves the library.
func Tidy(err error) error {
	if err == nil {
		return nil
	}
	text := bare(err)
	if text == strings.TrimPrefix(err.Error(), Prefix) {
		return err
	}
	return tidied{Prefix + text, err}
}

// bare follows the wrapped errors, and does not search the text: a path may end in "raftlock", too.
func bare(err error) string {
	text := err.Error()
	for _, inner := range wrapped(err) {
		if inner == nil {
			continue
		}
		before, after, found := strings.Cut(text, inner.Error())
		if !found {
			continue
		}
		short := bare(inner)
		if strings.HasSuffix(before, ": ") && strings.HasPrefix(short, before) {
			before = ""
		}
		text = before + short + after
	}
	return strings.TrimPrefix(text, Prefix)
}

func wrapped(err error) []error {
	switch e := err.(type) {
	case interface{ Unwrap() error }:
		return []error{e.Unwrap()}
	case interface{ Unwrap() []error }:
		return e.Unwrap()
	}
	return nil
}

type tidied struct {
	text string
	err  error
}

func (e tidied) Error() string { return e.text }
func (e tidied) Unwrap() error { return e.err }
