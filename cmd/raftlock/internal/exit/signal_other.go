//go:build !unix

package exit

import (
	"errors"
	"syscall"
)

func raise(syscall.Signal) error { return errors.ErrUnsupported }
