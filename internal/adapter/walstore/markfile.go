package walstore

import (
	"os"
	"path/filepath"
)

// A MarkFile is a small file beside the scratch directories that outlasts a reboot. It implements arbitration.MarkFile.
type MarkFile string

// MarkFile returns the file for the instances with a name. It returns false if the machine has no place for one.
func (m Machine) MarkFile(name string) (MarkFile, bool) {
	for _, place := range m.Persistent {
		if makePlace(place) == nil {
			return MarkFile(filepath.Join(place, "closed-"+name)), true
		}
	}
	return "", false
}

// Load returns nil if the file is missing or unreadable.
func (f MarkFile) Load() []byte {
	data, _ := readWhole(string(f)) // without it, the next start waits
	return data
}

// Save is atomic and durable. A cleaner may have removed the place meanwhile.
func (f MarkFile) Save(data []byte) error {
	if err := makePlace(filepath.Dir(string(f))); err != nil {
		return err
	}
	return replaceFile(string(f), data, func(string) {})
}

// Remove succeeds if the file is missing.
func (f MarkFile) Remove() error { return os.RemoveAll(string(f)) }
