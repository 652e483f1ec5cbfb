// Package presence tells whether a running instance on this machine has written a record of a SQLite database.
// Each sets a Mark before it writes, and the kernel removes that when the process ends. It needs Linux.
package presence
