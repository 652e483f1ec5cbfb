package testcluster

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/join/instance"
)

// useStore gives an instance a real store. As in embed, one without a location gets neither
// the log of its predecessor nor a file for a late mark.
func (d *Deployment) useStore(i *Instance, cfg *instance.Config) {
	store := d.openStore()
	description := arbiter.Describe(store)
	cfg.Arbiter, cfg.MarkFile = storeLink{arbiterLink{d.arbiter, i}, store}, markFile{i.disk}
	if description.Location == "" {
		i.disk.Disk, cfg.MarkFile = emptyDisk(), nil
	}
	if cfg.UseSecret != nil && !description.KeepsSecrets {
		d.tb.Fatalf("testcluster: %v needs a secret", store)
	}
}

// storeLink is one instance's way to a real store. Outages and pauses apply to the record, but not to rows of finished work.
type storeLink struct {
	way   arbiterLink
	store arbiter.PrimaryStore
}

func (l storeLink) Unwrap() arbiter.Store { return l.store }

func (l storeLink) Load(ctx context.Context) ([]byte, string, error) {
	record, version, _, err := l.LoadFromPrimary(ctx)
	return record, version, err
}

func (l storeLink) LoadFromPrimary(ctx context.Context) (record []byte, version string, from arbiter.Primary, err error) {
	if err := l.way.travel(ctx); err != nil {
		return nil, "", from, err
	}
	record, version, from, err = l.store.LoadFromPrimary(ctx)
	return record, version, from, cmp.Or(l.way.travel(ctx), err)
}

func (l storeLink) Swap(ctx context.Context, version string, record []byte) error {
	return l.way.write(ctx, func(ctx context.Context) error { return l.store.Swap(ctx, version, record) })
}

// bucket is the arbiter in memory without its rows.
type bucket struct {
	arbiter.Store
	of *Arbiter
}

func (b bucket) Describe() arbiter.Description {
	return arbiter.Description{Location: "memory", KeepsSecrets: true}
}

func (b bucket) LoadFromPrimary(ctx context.Context) (record []byte, version string, from arbiter.Primary, _ error) {
	b.of.change(func() { record, version, from.ID = slices.Clone(b.of.record), b.of.version, strconv.Itoa(b.of.primary) })
	return record, version, from, ctx.Err()
}
