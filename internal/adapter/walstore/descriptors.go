package walstore

import (
	"io"
	"log/slog"
	"os"
	"syscall"
)

// descriptors waits until the process has file descriptors again. The host may use them all up
// for a while. That says nothing about the disk, so it must not end the member.
type descriptors struct {
	pause func() bool // Config.Pause
	log   *slog.Logger
}

// retry calls step again while it fails only for lack of descriptors. step must be safe to repeat.
func (d descriptors) retry(step func() error) error {
	err := step()
	if d.pause == nil || !lacksDescriptors(err) {
		return err
	}
	d.log.Warn("out of file descriptors, so disk writes are blocked; raise ulimit -n", "error", err)
	for lacksDescriptors(err) && d.pause() {
		err = step()
	}
	if err == nil {
		d.log.Info("file descriptors are available again")
	}
	return err
}

// lacksDescriptors reports whether that lack is the only cause of an error. errors.Is would
// not do: the error may be joined with that of a failed sync.
func lacksDescriptors(err error) bool {
	switch e := err.(type) {
	case syscall.Errno:
		return e == syscall.EMFILE || e == syscall.ENFILE
	case interface{ Unwrap() []error }:
		for _, cause := range e.Unwrap() {
			if !lacksDescriptors(cause) {
				return false
			}
		}
		return true
	case interface{ Unwrap() error }:
		return lacksDescriptors(e.Unwrap())
	}
	return false
}

// probeDescriptors returns the error of opening dir n times at once, if descriptors are lacking.
func probeDescriptors(dir string, n int) error {
	var opened []io.Closer
	defer func() {
		for _, file := range opened {
			_ = file.Close() // nothing was written
		}
	}()
	for range n {
		file, err := os.Open(dir)
		if lacksDescriptors(err) {
			return err
		}
		if err == nil { // otherwise the caller's own step will say what is wrong
			opened = append(opened, file)
		}
	}
	return nil
}
