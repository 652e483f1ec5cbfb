package walstore

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/internal/testutil/released"
)

func TestReleasedLifeProvesItsEnd(t *testing.T) {
	released.Each(t, "life-service-*", func(t *testing.T, sample string) {
		m, name := machineWith(filepath.Join(t.TempDir(), "place")), filepath.Base(sample)
		checkLife(t, makePlace(m.Lasting[0]))
		file, err := os.OpenFile(filepath.Join(m.Lasting[0], name), os.O_CREATE|os.O_WRONLY, 0o600)
		checkLife(t, err)
		defer file.Close()
		var stat unix.Stat_t
		checkLife(t, unix.Stat(file.Name(), &stat))
		identity := fmt.Sprint(stat.Dev, stat.Ino, birthOf(int(file.Fd())))
		_, err = file.WriteString(strings.Replace(string(released.Read(t, sample)), "DEVICE INODE BIRTH", identity, 1))
		checkLife(t, err)
		if ended, want := endedOn(t, m), strings.TrimPrefix(name, "life-service-"); ended != want {
			t.Errorf("a start finds %q, want %q", ended, want)
		}
	})
}
