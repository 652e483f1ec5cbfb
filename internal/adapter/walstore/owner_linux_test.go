package walstore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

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
	if warning := finish(); !strings.Contains(warning, "user 65532") || !strings.Contains(warning, "LOCK, wal/1.tmp, wal.new/"+segment+" in") {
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
