package walstore

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// A life names its own file, so the sample has placeholders for what the file system decides.
func samples(t *testing.T) map[string][]byte {
	own, _ := BeginLife(Machine{Boot: "boot-1", Lasting: []string{filepath.Join(t.TempDir(), "place")}}, "service")
	defer own.Close()
	var file unix.Stat_t
	orPanic(0, unix.Stat(own.path, &file))
	text, identity := string(orPanic(os.ReadFile(own.path))), fmt.Sprint(file.Dev, file.Ino, birthOf(own.fd))
	return map[string][]byte{filepath.Base(own.path): []byte(strings.Replace(text, identity, "DEVICE INODE BIRTH", 1))}
}
