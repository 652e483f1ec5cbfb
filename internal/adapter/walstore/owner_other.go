//go:build !unix

package walstore

// KeepOwner does nothing here: a new file gets the permissions of its directory.
func KeepOwner(string) (finish func() (warning string)) { return func() string { return "" } }
