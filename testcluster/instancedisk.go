package testcluster

import (
	"cmp"
	"strconv"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/base/bootclock"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
)

// instanceDisk is an instance.Disk in memory.
type instanceDisk struct {
	clusterhooks.Disk
	faults  *faults
	process process // that has the disk now

	// A graceful stop removes a default directory, unless the instance keeps it.
	isDefault, isKept, isRemoved bool

	ephemeral bool
	host      string     // that has last used it
	lives     []lifeFile // of this boot
	boot      *boot
}

// boot is one of a simulated machine. Its clock also runs while no process does.
type boot struct {
	id string
	at time.Time
}

// newBoot gives later machines longer uptimes, so that it shows if the clocks of two boots are compared.
func (d *Deployment) newBoot() *boot {
	return &boot{strconv.Itoa(d.started), time.Now().Add(-time.Duration(d.started) * time.Hour)}
}

func (b *boot) read(wallSkew time.Duration) bootclock.Instant {
	return bootclock.Instant{Clock: b.id, Uptime: time.Since(b.at), Wall: time.Now().Add(wallSkew).UnixMicro()}
}

func emptyDisk() clusterhooks.Disk { return clusterhooks.Disk{Log: raftlock.NewMemoryStorage()} }

func (d *Deployment) newDisk(ephemeral bool) *instanceDisk {
	disk := &instanceDisk{Disk: emptyDisk(), faults: new(faults), ephemeral: ephemeral, boot: cmp.Or(d.sharedBoot, d.newBoot())}
	disk.faults.mu.dice = dice(d.cfg.Seed, "disk", strconv.Itoa(d.started))
	return disk
}

func (d *instanceDisk) Load() ([]byte, error) { return d.State, nil }
func (d *instanceDisk) Close() error          { return nil }

// defaultDirectory is an instance.ScratchDisk.
type defaultDirectory struct{ *instanceDisk }

func (d defaultDirectory) IsLost() bool   { return false }
func (d defaultDirectory) Replace() error { return d.Erase() }

func (d defaultDirectory) Keep() error {
	d.isKept = true
	return nil
}

func (d *instanceDisk) Open() (raftlock.Storage, error) {
	return newFaultyDisk(d.Log.Reopen(), d.faults, d.process), nil
}

func (d *instanceDisk) Save(state []byte, _ bool) error {
	if err := d.process.write(d.faults); err != nil {
		return err
	}
	d.State = state
	return nil
}

func (d *instanceDisk) Erase() error {
	if err := d.process.write(d.faults); err != nil {
		return err
	}
	d.Log = raftlock.NewMemoryStorage()
	return nil
}

func (d *instanceDisk) Member() (string, error) {
	found, err := d.Log.Reopen().Load()
	if err != nil || found.Identity == nil || found.Identity.ClusterID == 0 {
		return "", err
	}
	return found.Identity.Name, nil
}

// markFile is an arbitration.MarkFile on an instance's disk.
type markFile struct{ disk *instanceDisk }

func (f markFile) Load() []byte  { return f.disk.LateMark }
func (f markFile) Remove() error { return f.Save(nil) }

func (f markFile) Save(mark []byte) error {
	if !f.disk.process.waitWhilePaused() {
		return raftlock.ErrClosed
	}
	f.disk.LateMark = mark
	return nil
}
