// Package model checks the rules of package mandate with Spin. mandate.pml is the model, and the tests search it.
// It reads no Go code, so it has a package of its own: a change in mandate does not run it again.
package model
