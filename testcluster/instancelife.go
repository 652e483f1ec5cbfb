package testcluster

import (
	"crypto/rand"
	"sync/atomic"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/instance"
)

// lifeFile is an instance.Life on an instance's disk. Only a running process can erase it.
type lifeFile struct {
	id       string
	isErased *atomic.Bool
	holder   process
}

func (f lifeFile) ID() string { return f.id }
func (lifeFile) Close() error { return nil }

func (f lifeFile) Erase() error {
	if f.holder.write(new(faults)) == nil {
		f.isErased.Store(true)
	}
	return nil
}

// beginLife lets an instance release the leads of those that were killed on its disk.
func (d *Deployment) beginLife(i *Instance, cfg *instance.Config) {
	own := lifeFile{rand.Text()[:16], new(atomic.Bool), *i.process}
	left := []lifeFile{own}
	for _, f := range i.disk.lives {
		if !f.isErased.Load() {
			f.holder = *i.process
			left, cfg.Predecessors = append(left, f), append(cfg.Predecessors, f)
		}
	}
	i.disk.lives, cfg.Life = left, own
	cfg.Observe = func(c client.Client) client.Client {
		return d.recorder.Client(pausable{c, *i.process}, cfg.Host+"/successor")
	}
}
