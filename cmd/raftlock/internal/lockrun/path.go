package lockrun

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
)

// find looks for a program in PATH. Unlike a shell, it refuses one in a relative directory of PATH.
func find(command string) (string, error) {
	path, err := search(command)
	switch {
	case err == nil:
		return path, nil
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, fs.ErrNotExist):
		return "", exit.New(exit.NotFound, fmt.Errorf("command %q not found", command))
	}
	if e, ok := errors.AsType[*exec.Error](err); ok {
		err = e.Err
	}
	return "", exit.New(exit.NotExecutable, fmt.Errorf("%q cannot be executed: %w", path, err))
}

// search is exec.LookPath, but it does not clean the directories of PATH. Behind a symbolic link,
// that would change where .. leads. It also returns a file that cannot be executed, with its error.
func search(command string) (path string, err error) {
	if strings.Contains(command, "/") {
		_, err = exec.LookPath(command)
		return command, err
	}
	path, err = command, exec.ErrNotFound
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		file := strings.TrimSuffix(cmp.Or(dir, "."), "/") + "/" + command
		_, unfit := exec.LookPath(file)
		switch {
		case unfit == nil && !filepath.IsAbs(file):
			return command, exec.ErrDot
		case unfit == nil:
			return file, nil
		case path == command && isFile(file):
			path, err = file, fs.ErrPermission
		}
	}
	return path, err
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.IsDir()
}
