// Package compat checks that the checkout runs the programs of the last release, and opens the stored data of all. Run make compat.
//
// Its tests compare the checkout with fixtures, so they need no old build and no git history:
//
//	COMMIT/api.zip        the types of the public packages, for apidiff
//	COMMIT/flags.txt      commands, flags and their variables
//	COMMIT/commands.txt   exit codes and --json fields, from a cluster of three (Linux)
//	COMMIT/examples.zip   the release's examples and their tests
//	COMMIT/join.zip       four directories of Join with job records, their secret, a certificate and an HTTP lease
//	COMMIT/recovery.zip   the same with a job's controls and history, in the middle of a live recovery
//	COMMIT/groups.zip     four directories of Join with a group's leader, instances and items, and two mutexes
//	COMMIT/sticky.zip     the same with a sticky group: one instance is at its capacity, and one is unhealthy
//	COMMIT/arbiter.zip    SQLite with the record, the rows of finished work and fence's tables; a default directory and its mirror (Linux)
//	COMMIT/grants.zip     SQLite with a lock that was held at a graceful stop (Linux)
//	formatN.zip           three data directories of log format N
//
// testdata/dataset and testdata/arbitrated write the data. testdata/recorders writes samples of smaller formats, such as
// job records and the bucket's object, into the packages that read them. So make test checks those, too.
// The secrets and keys in all fixtures were made for them, and protect nothing.
//
// No scenario reaches exit code 70, or the JSON fields for warnings, failed or partial
// reads, and values that a policy hides. The tests of the command must cover those.
//
// Additions pass. Never edit a fixture: make compat-record writes them from the commits
// in the tables baselines, formats, arbitrated and granting. After a release or a new format, add it there first.
// The recorders run in the last release, so give them its names and its new keys.
// Data directories differ with each run, so they are written only if their file is missing.
package compat
