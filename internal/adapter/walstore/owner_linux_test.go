package walstore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestKeepOwnerGivesOnlyWhatTheCommandMade(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	const member, segment = 65532, "0000000000000000-0000000000000000.wal"
	dir, outside := t.TempDir(), t.TempDir()
	write := func(path ...string) string {
		must(t, os.WriteFile(filepath.Join(path...), nil, 0o600))
		return filepath.Join(path...)
	}
	must(t, os.Chown(dir, member, member+1))
	kept := []string{write(dir, lockName), outside, write(outside, "target"), write(outside, "linked"), write(outside, segment)}

	finish := KeepOwner(dir)
	must(t, os.Mkdir(filepath.Join(dir, walName), 0o700))
	given := []string{write(dir, identityName), filepath.Join(dir, walName), write(dir, walName, segment)}
	kept = append(kept, write(dir, "notes"), write(dir, walName, "notes"))
	must(t, os.Symlink(kept[2], filepath.Join(dir, walName, "0.tmp")))
	must(t, os.Link(kept[3], filepath.Join(dir, walName, "1.tmp")))
	must(t, os.Symlink(outside, filepath.Join(dir, newWALName)))
	moved := filepath.Join(dir, restoringName)
	must(t, os.Rename(write(outside, "old"), moved))
	must(t, os.Chtimes(moved, time.Time{}, time.Now().Add(-time.Hour)))
	kept = append(kept, moved)
	if warning := finish(); !strings.Contains(warning, "user 65532") || !strings.Contains(warning, "LOCK, "+restoringName+", wal/1.tmp, wal.new/"+segment+" in") {
		t.Errorf("the warning is %q", warning)
	}
	for owner, paths := range map[[2]uint32][]string{{0, uint32(os.Getegid())}: kept, {member, member + 1}: given} {
		for _, path := range paths {
			var file unix.Stat_t
			if must(t, unix.Lstat(path, &file)); owner != [2]uint32{file.Uid, file.Gid} {
				t.Errorf("%s belongs to %d:%d, want %v", path, file.Uid, file.Gid, owner)
			}
		}
	}
}

// A name may be replaced after KeepOwner has listed it. This needs no root, because the owner stays.
func TestGiveRefusesForeignFiles(t *testing.T) {
	dir, outside := t.TempDir(), t.TempDir()
	for _, path := range []string{dir + "/made", dir + "/old", outside + "/target", outside + "/linked"} {
		must(t, os.WriteFile(path, nil, 0o600))
	}
	must(t, os.Chtimes(dir+"/old", time.Time{}, time.Now().Add(-time.Hour)))
	must(t, os.Symlink(outside+"/target", dir+"/symlink"))
	must(t, os.Symlink(outside, dir+"/parent"))
	must(t, os.Link(outside+"/linked", dir+"/hardlink"))
	opened, err := os.Open(dir)
	must(t, err)
	defer func() { must(t, opened.Close()) }()
	owner := unix.Stat_t{Uid: uint32(os.Geteuid()), Gid: uint32(os.Getegid())}
	for _, name := range []string{"made", "old", "symlink", "parent/target", "hardlink"} {
		if err := give(int(opened.Fd()), name, &owner, time.Now().Add(-time.Minute)); (err == nil) != (name == "made") {
			t.Errorf("%s: error %v", name, err)
		}
	}
}
