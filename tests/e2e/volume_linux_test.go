package e2e

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

var volumeFlag = flag.Duration("e2e.volume", 10*time.Minute, "how long BenchmarkMemoryVolume goes on")

// The volume, the budget and the container's limit of the shipped Deployments.
const volumeBytes, volumeBudget, containerBytes = 256 << 20, "256MiB", 768 << 20

// BenchmarkMemoryVolume shows that the log stays within a volume in memory. It needs root.
//
// Three instances with Join run on a tmpfs each. A client fills nine tenths of the table's limit, and then
// renews those locks and takes new ones as fast as it can. Each minute, a voter is killed and comes back
// empty, so it needs a snapshot. The figures are the peaks of the largest instance.
func BenchmarkMemoryVolume(b *testing.B) {
	c := startOnVolumes(b)
	held, calls := c.hold(100_000), new(atomic.Int64)
	var volume, memory int64
	begun, done := time.Now(), make(chan struct{})
	go func() {
		defer close(done)
		for n := 0; time.Since(begun) < *volumeFlag; n += len(held) {
			c.churn(held, n, calls)
		}
	}()
	restarts := time.NewTicker(time.Minute)
	defer restarts.Stop()
	for victim := 0; ; {
		for _, s := range c.servers {
			var fs syscall.Statfs_t
			c.check(syscall.Statfs(s.dir, &fs))
			volume, memory = max(volume, int64(fs.Blocks-fs.Bfree)*int64(fs.Bsize)), max(memory, c.peakMemory(s))
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-restarts.C:
			victim++
			s := c.servers[victim%len(c.servers)]
			s.kill()
			c.check(errors.Join(syscall.Unmount(s.dir, syscall.MNT_DETACH), mountVolume(s.dir), s.start()))
		case <-done:
			b.ReportMetric(float64(volume>>20), "volume-MiB")
			b.ReportMetric(float64(memory>>20), "memory-MiB")
			b.ReportMetric(float64(calls.Load())/1e6, "Mcalls")
			b.ReportMetric(0, "ns/op")
			if volume >= volumeBytes || volume+memory >= containerBytes {
				b.Errorf("an instance has used %d MiB of its volume, and %d MiB of memory", volume>>20, memory>>20)
			}
			return
		}
	}
}

func mountVolume(dir string) error {
	return syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprint("mode=0700,size=", volumeBytes))
}

func startOnVolumes(b *testing.B) *sizedCluster {
	c, bin := &sizedCluster{b: b}, buildCommand(b)
	addrs := []string{testport.Reserve(b), testport.Reserve(b), testport.Reserve(b)}
	for i, addr := range addrs {
		s := &server{tb: b, name: fmt.Sprint("n", i), bin: bin, dir: b.TempDir()}
		if err := mountVolume(s.dir); err != nil {
			b.Skipf("cannot mount a volume: %v", err)
		}
		b.Cleanup(func() { c.check(syscall.Unmount(s.dir, syscall.MNT_DETACH)) })
		s.args = []string{"serve", "--name", s.name, "--data-dir", s.dir, "--join", strings.Join(addrs, ","), "--listen-peer", addr,
			"--ephemeral", "--auto-init", "--init-pause", "1ms", "--memory", volumeBudget}
		c.check(s.start())
		b.Cleanup(s.kill)
		c.servers = append(c.servers, s)
	}
	c.awaitReady()
	var err error
	c.client, err = client.Dial(client.Config{Endpoints: addrs, RequestTimeout: sizingPatience})
	c.check(err)
	b.Cleanup(func() { c.check(c.client.Close()) })
	return c
}

// churn renews each held lock, and takes and releases a new one beside every tenth. It counts the calls that succeed.
func (c *sizedCluster) churn(held []client.RenewRequest, first int, calls *atomic.Int64) {
	ctx := c.b.Context()
	c.parallel(len(held), func(i int) error {
		_, err := c.client.Renew(ctx, &held[i])
		if err == nil && i%10 == 0 {
			calls.Add(1)
			var h *client.Held
			if h, err = client.Hold(ctx, c.client, fmt.Sprint("new/", first+i)); err == nil {
				calls.Add(1)
				err = h.Release(ctx)
			}
		}
		if err == nil {
			calls.Add(1)
		}
		if slices.ContainsFunc([]error{client.ErrRateLimit, client.ErrOverloaded, client.ErrOutcomeUnknown, client.ErrUnavailable}, func(e error) bool { return errors.Is(err, e) }) {
			return nil // the table is full of freed locks, or the leader was killed
		}
		return err
	})
}
