package walstore

import "golang.org/x/sys/windows"

// FreeBytes is how much this process may still write to the file system of dir; -1 if that is unknown.
func FreeBytes(dir string) int64 {
	var free uint64
	path, err := windows.UTF16PtrFromString(dir)
	if err != nil || windows.GetDiskFreeSpaceEx(path, &free, nil, nil) != nil {
		return -1
	}
	return int64(free)
}
