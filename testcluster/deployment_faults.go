package testcluster

import (
	"slices"
	"time"
)

// DelayDisk makes each write to the instance's disk take delay, plus a random time up to jitter,
// until MendDisk is called or the instance stops. Zero values remove the delay.
func (d *Deployment) DelayDisk(i *Instance, delay, jitter time.Duration) {
	d.tb.Helper()
	d.requireRunning(i)
	i.disk.faults.slow(max(0, delay), max(0, jitter))
}

// HangDisk blocks all writes to the instance's disk until MendDisk is called or the instance stops.
func (d *Deployment) HangDisk(i *Instance) {
	d.tb.Helper()
	d.requireRunning(i)
	d.beforeFault()
	i.disk.faults.hang()
}

// MendDisk undoes DelayDisk and HangDisk.
func (d *Deployment) MendDisk(i *Instance) { i.disk.faults.mend() }

// CutPower is like Kill, for the machines of the instances. With an arbiter, their disks behave like
// the default data directory: Restart finds an empty one.
// Without an arbiter, they keep all that was written.
func (d *Deployment) CutPower(instances ...*Instance) {
	d.Kill(instances...)
	for _, i := range instances {
		i.disk.lives = nil
		if d.cfg.Arbiter {
			i.disk.Disk = emptyDisk()
		}
	}
}

// Pause freezes an instance, like SIGSTOP, until Resume, Stop or Kill is called. The instance sends
// and writes nothing, but its connections stay open. Its client's calls neither start nor return,
// and its holders neither renew their locks nor notice an expiry. The timeouts of calls in progress
// keep running.
func (d *Deployment) Pause(i *Instance) {
	d.tb.Helper()
	d.requireRunning(i)
	d.beforeFault()
	i.warp.Pause()
}

// Resume unfreezes an instance. Timers that expired during the pause fire immediately. Resume does
// nothing if the instance is not paused.
func (d *Deployment) Resume(i *Instance) { i.warp.Resume() }

func (d *Deployment) requireRunning(i *Instance) {
	d.tb.Helper()
	if !slices.Contains(d.running, i) {
		d.tb.Fatalf("testcluster: instance %s is not running", i.Name())
	}
}
