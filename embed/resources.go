package embed

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/base/runqueue"
)

const (
	sampleInterval = 500 * time.Millisecond
	// The scheduling delay is the median of delaySamples, so a single pause does not count.
	delaySamples = 9
	// A member warns if less than lowDisk is free, and less than one of lowDiskShares of the volume.
	// So a volume of 64 MiB is quiet with the three segments of a small table.
	lowDisk       = 256 << 20
	lowDiskShares = 5
	// warnAgain is how often the log repeats a shortage.
	warnAgain = 5 * time.Minute
)

// resources watches what a member needs from its host: a processor, and room on the disk.
type resources struct {
	log  *slog.Logger
	disk diskGauge // measures the free bytes
	low  int64     // with fewer free bytes, the member warns

	delay, free atomic.Int64 // as in metrics.Member

	// These belong to watch.
	delays                 [delaySamples]time.Duration // the newest first
	warnedBusy, warnedDisk time.Time
}

func newResources(cfg *Config, dataDir func() string) *resources {
	r := &resources{log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))}
	if cfg.Name != "" { // a generated name is not known yet, and will be in the attribute "process"
		r.log = r.log.With("member", cfg.Name)
	}
	r.disk.measure = func() int64 { return walstore.FreeBytes(dataDir()) }
	r.disk.bytes, r.low = r.disk.measure(), lowDiskOf(walstore.VolumeBytes(dataDir()))
	r.free.Store(r.disk.bytes)
	return r
}

func lowDiskOf(volume int64) int64 {
	if volume < 0 {
		return lowDisk
	}
	return min(lowDisk, volume/lowDiskShares)
}

// watch takes samples until done is closed.
func (r *resources) watch(done <-chan struct{}) {
	for {
		select {
		case <-time.After(sampleInterval):
		case <-done:
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), sampleInterval)
		r.record(time.Now(), runqueue.Latest(), r.disk.get(ctx))
		cancel()
	}
}

func (r *resources) record(now time.Time, delay time.Duration, free int64) {
	copy(r.delays[1:], r.delays[:])
	r.delays[0] = delay
	sorted := r.delays
	slices.Sort(sorted[:])
	r.delay.Store(int64(sorted[delaySamples/2]))
	r.free.Store(free)
	r.warn(now, &r.warnedBusy, r.busyWarning())
	r.warn(now, &r.warnedDisk, r.diskWarning())
}

func (r *resources) warn(now time.Time, last *time.Time, warning string) {
	if warning != "" && now.Sub(*last) >= warnAgain {
		*last = now
		r.log.Warn(warning)
	}
}

// warnings returns the present shortages.
func (r *resources) warnings() []string {
	return slices.DeleteFunc([]string{r.busyWarning(), r.diskWarning()}, func(w string) bool { return w == "" })
}

func (r *resources) busyWarning() string {
	delay := time.Duration(r.delay.Load())
	if delay < runqueue.Busy {
		return ""
	}
	return fmt.Sprintf("the host is busy: this member waits %v for a processor, so calls are slow and locks with a short TTL may be lost; "+
		"use pace.Handler or pace.Wait in the service, or run the members as separate processes", delay.Round(time.Millisecond))
}

func (r *resources) diskWarning() string {
	free := r.free.Load()
	if free < 0 || free >= r.low {
		return ""
	}
	return fmt.Sprintf("the disk is almost full: %d MiB are free; make room, or this member will end; "+
		"to bound its lock table and log, set or lower Memory (--memory, RAFTLOCK_MEMORY)", free>>20)
}
