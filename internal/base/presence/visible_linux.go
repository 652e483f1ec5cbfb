package presence

import (
	"errors"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

const zfsMagic = 0x2fc12fc1

// localSystems belong to one kernel, which therefore knows all locks on their directories.
// NFS, SMB, FUSE and the shared folders of virtual machines and sandboxes show the same files to several.
var localSystems = []uint32{
	unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, zfsMagic,
	unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC,
}

// showsAllMarks reports whether other instances reach the file through the same directory, in the same kernel.
// It never opens the file, because closing it would release SQLite's locks in this process.
func showsAllMarks(file string) bool {
	var system unix.Statfs_t
	if unix.Statfs(filepath.Dir(file), &system) != nil || !slices.Contains(localSystems, uint32(system.Type)) {
		return false
	}
	var found unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, file, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_TYPE|unix.STATX_NLINK, &found); err != nil {
		return errors.Is(err, unix.ENOENT)
	}
	return hasOnePath(&found)
}

// hasOnePath is false for a link, a file that is linked twice, and a mount. Before 5.8, Linux does not say what is a mount.
func hasOnePath(file *unix.Statx_t) bool {
	isNoMount := (file.Attributes_mask&^file.Attributes)&unix.STATX_ATTR_MOUNT_ROOT != 0
	return isNoMount && file.Mode&unix.S_IFMT == unix.S_IFREG && file.Nlink == 1
}
