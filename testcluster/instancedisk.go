package testcluster

import (
	"github.com/raftlock/raftlock"
)

// instanceDisk is an instance.Disk in memory.
type instanceDisk struct {
	state  []byte
	member *raftlock.MemoryStorage
}

func newInstanceDisk() *instanceDisk { return &instanceDisk{member: raftlock.NewMemoryStorage()} }

func (d *instanceDisk) Load() ([]byte, error)           { return d.state, nil }
func (d *instanceDisk) Open() (raftlock.Storage, error) { return d.member.Reopen(), nil }
func (d *instanceDisk) Close() error                    { return nil }

func (d *instanceDisk) Save(state []byte) error {
	d.state = state
	return nil
}

func (d *instanceDisk) Erase() error {
	d.member = raftlock.NewMemoryStorage()
	return nil
}

func (d *instanceDisk) Member() (string, error) {
	found, err := d.member.Reopen().Load()
	if err != nil || found.Identity == nil || found.Identity.ClusterID == 0 {
		return "", err
	}
	return found.Identity.Name, nil
}
