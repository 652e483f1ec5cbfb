package settings

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/raftlock/raftlock/internal/base/parse"
)

// Read returns the value of the setting's variable, or "" if it is not set.
// Docker's --env-file keeps quotes and carriage returns, and only a shell expands ~.
func (s Setting) Read() (string, error) {
	text := parse.Unquote(os.Getenv(s.Variable()))
	switch {
	case !s.Path:
		return text, nil
	case strings.IndexAny(text, `"'`) == 0:
		return "", errors.New("the path has an unterminated quote")
	}
	return ExpandHome(text)
}

// ExpandHome replaces the ~ at the start of a path.
func ExpandHome(path string) (string, error) {
	rest, found := strings.CutPrefix(path, "~")
	if !found {
		return path, nil
	}
	if rest != "" && !os.IsPathSeparator(rest[0]) {
		return "", errors.New("only ~/ can be expanded: give the whole path")
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("~ cannot be expanded, so give the whole path: %w", err)
	}
	return home + rest, nil
}
