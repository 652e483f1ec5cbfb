//go:build !linux

package walstore

func bootID() string { return "" }

func networkID() string { return "" }

func isOnVolume(string) bool { return false }

// keepCleanerOut does nothing here: only systemd's cleaner looks for locks.
func keepCleanerOut(string) (admit func() error, _ error) {
	return func() error { return nil }, nil
}
