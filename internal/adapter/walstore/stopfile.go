package walstore

import "path/filepath"

// stopName is part of the disk format, do not change.
const stopName = "raftlock-stop.json"

// LoadStop returns what SaveStop has stored last, or nil.
func (s *Store) LoadStop() []byte {
	data, _ := readWhole(filepath.Join(s.dir, stopName)) // without it, locks only last longer
	return data
}

// SaveStop keeps the note of a graceful stop for the next start. It may be called beside any other method, but before Close.
func (s *Store) SaveStop(data []byte) error {
	return replaceFile(filepath.Join(s.dir, stopName), data, func(string) {})
}
