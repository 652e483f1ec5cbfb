package walstore

import "golang.org/x/sys/windows"

func space(dir string) (free, size int64) {
	var available, total uint64
	path, err := windows.UTF16PtrFromString(dir)
	if err != nil || windows.GetDiskFreeSpaceEx(path, &available, &total, nil) != nil {
		return -1, -1
	}
	return int64(available), int64(total)
}
