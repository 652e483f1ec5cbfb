// Package compat checks that the checkout keeps what the last release offered. Run make compat.
//
// Its tests compare the checkout with fixtures, so they need no old build and no git history:
//
//	api.zip        the types of the public packages, for apidiff
//	flags.txt      commands, flags and their variables
//	commands.txt   exit codes and --json fields, from a cluster of three (Linux)
//	examples.zip   the release's examples and their tests
//	formatN.zip    three data directories of log format N, written by testdata/dataset
//
// No scenario reaches exit code 70, or the JSON fields for warnings, failed or partial
// reads, and values that a policy hides. The tests of the command must cover those.
//
// Additions pass. Never edit a fixture: make compat-record writes them from the commits
// in the constant release and the table formats. After a release or a new format, change
// those first, and the paths in TestExamples.
// Stored data is written only if its file is missing.
package compat
