// Package flags has what the command lines of all commands share: values from the
// environment, key=value pairs, and checks of arguments.
package flags
