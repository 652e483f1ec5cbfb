//go:build linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/raftlock/raftlock/bench/internal/host"
)

// usage is what processes have used since their start.
type usage struct {
	cpu      time.Duration
	switches float64 // voluntary ones, so each is a wake-up
	packets  float64 // on loopback, of any process
	memory   float64 // resident now in the largest process, in KiB
}

func usageOf(processes []*exec.Cmd) (u usage, _ error) {
	for _, cmd := range processes {
		pid := cmd.Process.Pid
		used, err := host.CPU(pid)
		if err != nil {
			return u, err
		}
		u.cpu += used
		u.memory = max(u.memory, numberIn(fmt.Sprintf("/proc/%d/status", pid), "VmRSS:", 0))
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid)) // the pattern is valid
		for _, thread := range threads {
			u.switches += numberIn(thread, "\nvoluntary_ctxt_switches:", 0)
		}
	}
	u.packets = numberIn("/proc/self/net/dev", " lo:", 1)
	return u, nil
}

// numberIn returns a column after a label in a file, or 0: a thread may have ended.
func numberIn(path, label string, column int) (n float64) {
	text, _ := os.ReadFile(path)
	_, rest, _ := strings.Cut(string(text), label)
	if fields := strings.Fields(rest); column < len(fields) {
		n, _ = strconv.ParseFloat(fields[column], 64)
	}
	return n
}
