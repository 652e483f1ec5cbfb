// Package testfiles lets a test on Linux run out of file descriptors:
//
//	relieve := testfiles.Exhaust(t)
//
// The limit belongs to the whole process, so such a test must not be parallel.
package testfiles
