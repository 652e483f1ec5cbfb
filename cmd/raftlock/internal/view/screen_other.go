//go:build !unix

package view

import (
	"io"
	"os"
)

// TerminalSize reports whether out is a terminal, and assumes the usual size.
func TerminalSize(out io.Writer) (width, height int, ok bool) {
	file, ok := out.(*os.File)
	if !ok {
		return 80, 24, false
	}
	info, err := file.Stat()
	return 80, 24, err == nil && info.Mode()&os.ModeCharDevice != 0
}
