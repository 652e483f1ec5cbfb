// Package dirtree removes directories with their content.
package dirtree

import (
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
)

// Remove is os.RemoveAll. On Windows, that uses a system call which Wine 8 lacks. So after
// a failure there, Remove deletes the files one by one. It follows no links.
func Remove(dir string) error {
	if err := os.RemoveAll(dir); err == nil || runtime.GOOS != "windows" {
		return err
	}
	var paths []string
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		paths = append(paths, path)
		return err
	})
	for _, path := range slices.Backward(paths) {
		if err == nil {
			err = os.Remove(path)
		}
	}
	return err
}
