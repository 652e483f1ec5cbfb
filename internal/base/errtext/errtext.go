// Package errtext has the errors that begin with the library's name, and keeps that name out of the middle of a message.
package errtext

import (
	"fmt"
	"strings"
)

// Prefix begins the text of an Error.
const Prefix = "raftlock: "

// Error is an error of the library.
type Error struct {
	text  string // without Prefix
	cause error
}

func (e *Error) Error() string { return Prefix + e.text }
func (e *Error) Unwrap() error { return e.cause }

// New is errors.New for an Error.
func New(text string) error { return &Error{text: text} }

// Errorf is fmt.Errorf for an Error.
func Errorf(format string, args ...any) error {
	cause := fmt.Errorf(format, args...)
	return &Error{Bare(cause), cause}
}

// Tidy moves the Prefix of each Error that err wraps to the start of the text. The result wraps err,
// or is err if there is nothing to move. Call it where an error leaves the library.
func Tidy(err error) error {
	if err == nil {
		return nil
	}
	text := Bare(err)
	if text == err.Error() || Prefix+text == err.Error() {
		return err
	}
	return &Error{text, err}
}

// Bare is the text of err without the Prefix of any Error in it.
func Bare(err error) string {
	var wrapped []error
	switch e := err.(type) {
	case *Error:
		return e.text
	case interface{ Unwrap() error }:
		wrapped = []error{e.Unwrap()}
	case interface{ Unwrap() []error }:
		wrapped = e.Unwrap()
	}
	text := err.Error()
	for _, inner := range wrapped {
		if inner != nil {
			text = strings.Replace(text, inner.Error(), Bare(inner), 1)
		}
	}
	return text
}
