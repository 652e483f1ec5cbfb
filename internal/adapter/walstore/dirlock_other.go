//go:build !linux

package walstore

// lockItself does nothing here. Only LOCK and the locks of the log protect the directory.
func lockItself(string) (unlock func() error, _ error) {
	return func() error { return nil }, nil
}
