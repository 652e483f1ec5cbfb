package main

import (
	"syscall"
	"time"
	"unsafe"
)

// sleepOnProcessor sleeps without telling Go's scheduler, so no other goroutine gets this processor.
// A signal may end it early.
func sleepOnProcessor(d time.Duration) {
	span := syscall.NsecToTimespec(int64(d))
	_, _, _ = syscall.RawSyscall(syscall.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&span)), 0, 0)
}
