package walstore

import (
	"os"
	"path/filepath"
)

// LogBytes is the size of the log's files in a data directory. It may be called while
// the member runs. A file that cannot be read, such as one that was just deleted, counts
// as empty.
func LogBytes(dir string) (bytes int64) {
	files, _ := os.ReadDir(filepath.Join(dir, walName)) // it returns what it could read
	for _, file := range files {
		if info, err := file.Info(); err == nil {
			bytes += info.Size()
		}
	}
	return bytes
}

// FreeBytes is how much this process may still write to the file system of dir; -1 if that is unknown.
func FreeBytes(dir string) int64 {
	free, _ := space(dir)
	return free
}

// VolumeBytes is the size of the file system of dir; -1 if that is unknown.
func VolumeBytes(dir string) int64 {
	_, size := space(dir)
	return size
}
