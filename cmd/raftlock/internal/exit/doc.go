// Package exit turns errors and signals into the last message and the exit code of the program.
package exit
