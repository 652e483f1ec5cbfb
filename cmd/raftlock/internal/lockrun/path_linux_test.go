package lockrun

import (
	"io"
	"os"
	"testing"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
)

// Behind a symbolic link, .. leads elsewhere than the text of the path suggests.
//
// It is not parallel: it sets PATH.
func TestCommandIsFoundWherePathLeads(t *testing.T) {
	dir := t.TempDir()
	noError(t, os.MkdirAll(dir+"/real/sub", 0o700))
	noError(t, os.Symlink("real/sub", dir+"/link"))
	noError(t, os.WriteFile(dir+"/real/job", nil, 0o700))
	t.Chdir(dir + "/real")
	for path, want := range map[string]int{
		dir + "/link/..":     exit.Done,
		"/none:" + dir:       exit.NotFound,
		".:" + dir + "/real": exit.NotExecutable, // a relative directory is refused
		":" + dir + "/real":  exit.NotExecutable,
	} {
		t.Setenv("PATH", path)
		file, err := find("job")
		if code := exit.Report(t.Context(), err, "raftlock lock", true, io.Discard); code != want || err == nil && !exists(file) {
			t.Errorf("PATH=%s: found %q, exit code %d: %v", path, file, code, err)
		}
	}
}
