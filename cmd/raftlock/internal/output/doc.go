// Package output writes to standard streams that may be full, without blocking the program.
package output
