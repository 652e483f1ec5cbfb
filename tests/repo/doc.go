// Package repo checks the repository as a whole: imports point downwards, the lock table is
// pure, the library leaves its host's process alone, and the docs agree with the code.
// It has only tests. They run in the root of the repository.
package repo
