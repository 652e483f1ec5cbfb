// Package integration has only tests. They run whole clusters of package testcluster in
// one process, mostly in virtual time. Each file is named after the feature that it tests.
package integration
