package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
)

// sourceDemo matches the code block that runs the demo from source, and the line that introduces it.
var sourceDemo = regexp.MustCompile("(?m)^(.*:\n\n)?```sh\n[^`]*go run \\./cmd/raftlock demo[^`]*```\n")

const archiveDemo = "Run the demo from this directory:\n\n```sh\n%s demo\n```\n\n" +
	"This archive contains the command and its manual. To run the examples or the tests, clone the repository.\n"

// archiveReadme makes the README start the archive's program, because an archive has no Go module to run.
func archiveReadme(readme []byte, system string) ([]byte, error) {
	at := sourceDemo.FindIndex(readme)
	if at == nil {
		return nil, errors.New("README.md has no sh block with go run ./cmd/raftlock demo")
	}
	program := "./raftlock"
	if system == "windows" {
		program = `.\raftlock.exe`
	}
	return slices.Concat(readme[:at[0]], fmt.Appendf(nil, archiveDemo, program), readme[at[1]:]), nil
}
