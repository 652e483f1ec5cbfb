//go:build unix

package view

import (
	"cmp"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// TerminalSize returns the columns and lines of out, if it is a terminal.
func TerminalSize(out io.Writer) (width, height int, ok bool) {
	file, ok := out.(*os.File)
	if !ok {
		return 80, 24, false
	}
	size, err := unix.IoctlGetWinsize(int(file.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 80, 24, false
	}
	return cmp.Or(int(size.Col), 80), cmp.Or(int(size.Row), 24), true
}
