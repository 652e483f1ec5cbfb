package presence

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newFile(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "billing.db")
	must(t, os.WriteFile(file, nil, 0o600))
	return file
}

func TestFileWithASecondPathProvesNothing(t *testing.T) {
	file, other := newFile(t), filepath.Join(t.TempDir(), "billing.db")
	must(t, os.Symlink(file, other))
	if !IsAlone(file, "billing") || IsAlone(other, "billing") {
		t.Error("the proof must hold for a link's target, which SQLite reports, and not for the link")
	}
	must(t, os.Remove(other))
	must(t, os.Link(file, other))
	if IsAlone(file, "billing") || IsAlone(other, "billing") {
		t.Error("a file that is linked twice proves something")
	}
}

func TestOnlyListedFileSystemsProve(t *testing.T) {
	if IsAlone("/proc/version", "billing") {
		t.Error("a file system that is not listed proves something")
	}
}

func TestKernelMustDenyAMount(t *testing.T) {
	const mount = unix.STATX_ATTR_MOUNT_ROOT
	for file, want := range map[unix.Statx_t]bool{{Attributes_mask: mount}: true, {Attributes_mask: mount, Attributes: mount}: false, {}: false} {
		if file.Mode, file.Nlink = unix.S_IFREG, 1; hasOnePath(&file) != want {
			t.Errorf("the attributes %x of %x: want %t", file.Attributes, file.Attributes_mask, want)
		}
	}
}

func TestMountedDirectoryProvesButNoMountedFile(t *testing.T) {
	runtime.LockOSThread() // the thread ends with the test, and so do its mounts
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		t.Skipf("needs root: %v", err)
	}
	must(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	file, alone, volume := newFile(t), newFile(t), t.TempDir()
	for from, to := range map[string]string{file: alone, filepath.Dir(file): volume} {
		must(t, unix.Mount(from, to, "", unix.MS_BIND, ""))
		defer func() { must(t, unix.Unmount(to, unix.MNT_DETACH)) }()
	}
	inVolume := filepath.Join(volume, "billing.db")
	if IsAlone(alone, "billing") || !IsAlone(inVolume, "billing") {
		t.Error("the proof must hold in a mounted directory, and not for a mounted file")
	}
	var m Mark
	defer m.Clear()
	if m.Set(file, "billing"); IsAlone(inVolume, "billing") {
		t.Error("the mark is not seen in the mounted directory")
	}
}
