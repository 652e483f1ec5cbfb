package main

// The torture test adds this file to the command: see overlay_linux_test.go.

import (
	"fmt"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// While the link PROGRAM.PID.busy exists, the run queue is full. Its target is the scheduling delay.
func init() {
	order := fmt.Sprintf("%s.%d.busy", os.Args[0], os.Getpid())
	go func() {
		for range time.Tick(50 * time.Millisecond) {
			text, _ := os.Readlink(order) // empty if there is none
			if delay, err := time.ParseDuration(text); err == nil {
				fillRunQueue(order, delay)
			}
		}
	}()
}

// fillRunQueue creates the link ORDER.felt once it has waited for half of the delay itself.
func fillRunQueue(order string, delay time.Duration) {
	const request = 5 * time.Millisecond
	var over atomic.Bool
	var requests sync.WaitGroup
	for range runtime.GOMAXPROCS(0) * int(delay/request) {
		requests.Go(func() {
			for ; !over.Load(); runtime.Gosched() {
				// Go's scheduler does not see a raw call. It occupies Go's processor, but no CPU.
				length := syscall.NsecToTimespec(int64(request))
				syscall.RawSyscall(syscall.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&length)), 0, 0)
			}
		})
	}
	for !over.Load() {
		yielded := time.Now()
		runtime.Gosched()
		if time.Since(yielded) >= delay/2 {
			_ = os.Link(order, order+".felt") // it may exist
		}
		_, err := os.Lstat(order)
		over.Store(err != nil)
	}
	requests.Wait()
}
