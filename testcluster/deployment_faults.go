package testcluster

import (
	"slices"
	"time"
)

// DelayDisk has every write to an instance's disk take delay, and up to jitter more, until
// MendDisk or the end of the instance. Zeros end it.
func (d *Deployment) DelayDisk(i *Instance, delay, jitter time.Duration) {
	d.tb.Helper()
	d.requireRunning(i)
	i.disk.faults.slow(max(0, delay), max(0, jitter))
}

// HangDisk lets every write to an instance's disk block, until MendDisk or the end of the instance.
func (d *Deployment) HangDisk(i *Instance) {
	d.tb.Helper()
	d.requireRunning(i)
	i.disk.faults.hang()
}

// MendDisk ends what DelayDisk and HangDisk did.
func (d *Deployment) MendDisk(i *Instance) { i.disk.faults.mend() }

// Pause stops an instance as SIGSTOP stops a process, until Resume, Stop or Kill. It sends and writes
// nothing, and its connections stay open. Calls of its client neither begin nor return, and its holds
// are neither renewed nor ended. The time-outs of calls that are under way run on.
func (d *Deployment) Pause(i *Instance) {
	d.tb.Helper()
	d.requireRunning(i)
	i.warp.Pause()
}

// Resume lets an instance go on: what was due during the pause is due now.
// It does nothing to an instance that is not paused.
func (d *Deployment) Resume(i *Instance) { i.warp.Resume() }

func (d *Deployment) requireRunning(i *Instance) {
	d.tb.Helper()
	if !slices.Contains(d.running, i) {
		d.tb.Fatalf("testcluster: instance %s has ended", i.Name())
	}
}
