package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

const (
	sizingCallers  = 512
	sizingQueue    = 100 // waiters of one lock
	sizingPatience = 5 * time.Minute
)

// BenchmarkSizing gives the figures of docs/reference/benchmarks.md. Each case runs once, whatever b.N.
//
// Three processes of raftlock serve run with default settings and without TLS, and share the cores with the client.
//
//   - Locks have names, ClientIDs and RequestIDs of 24 bytes. To fill the log, the client then makes
//     a million renewals, plus three for each lock.
//   - Waiters stand in queues of 100, and come by EnqueueWaiter.
//   - Peak memory is resident memory, and disk is the data directory at the end. Both are of the largest member.
//   - A failover lasts from kill -9 of the leader to the next grant.
//   - A restart lasts until the killed member serves again, with its files in the page cache.
func BenchmarkSizing(b *testing.B) {
	bin := buildCommand(b)
	for _, n := range []int{10_000, 100_000, 1_000_000} {
		b.Run(fmt.Sprint("locks=", n), func(b *testing.B) {
			c := startSizedCluster(b, bin)
			// Renewals fill the log, which takes more room than the locks do.
			c.renew(c.hold(n), 1_000_000+3*n)
			c.measure(n, 0)
		})
		b.Run(fmt.Sprint("waiters=", n), func(b *testing.B) {
			c := startSizedCluster(b, bin)
			c.enqueue(c.hold(n / sizingQueue))
			c.measure(n/sizingQueue, n)
		})
	}
}

// sizedCluster is three processes of raftlock serve with default settings, and a client.
type sizedCluster struct {
	b       *testing.B
	servers []*server
	client  client.Client
}

func startSizedCluster(b *testing.B, bin string) *sizedCluster {
	c, names := &sizedCluster{b: b}, []string{"n1", "n2", "n3"}
	var peers, endpoints []string
	for _, name := range names {
		peers, endpoints = append(peers, name+"="+testport.Reserve(b)), append(endpoints, testport.Reserve(b))
	}
	for i, name := range names {
		s := &server{tb: b, name: name, bin: bin, dir: b.TempDir()}
		s.args = []string{"serve", "--name", name, "--data-dir", s.dir, "--listen-client", endpoints[i], "--initial-cluster", strings.Join(peers, ",")}
		c.check(s.start())
		b.Cleanup(s.kill)
		c.servers = append(c.servers, s)
	}
	c.awaitReady()
	var err error
	c.client, err = client.Dial(client.Config{Endpoints: endpoints, RequestTimeout: sizingPatience})
	c.check(err)
	b.Cleanup(func() { c.check(c.client.Close()) })
	return c
}

func (c *sizedCluster) check(err error) {
	c.b.Helper()
	if err != nil {
		c.b.Fatal(err)
	}
}

func (c *sizedCluster) awaitReady() {
	for _, s := range c.servers {
		if !s.awaitReady(time.Now().Add(sizingPatience)) {
			c.b.Fatalf("%s does not serve", s.name)
		}
	}
}

// parallel calls call for 0 to n-1.
func (c *sizedCluster) parallel(n int, call func(i int) error) {
	var next atomic.Int64
	var callers sync.WaitGroup
	errs := make([]error, sizingCallers)
	for caller := range errs {
		callers.Go(func() {
			for i := int(next.Add(1)); i <= n && errs[caller] == nil; i = int(next.Add(1)) {
				errs[caller] = call(i - 1)
			}
		})
	}
	callers.Wait()
	for _, err := range errs {
		c.check(err)
	}
}

func sizingClientID(i int) string { return fmt.Sprintf("client-%017d", i%sizingQueue) }

// hold takes n locks, and returns the requests that renew them.
func (c *sizedCluster) hold(n int) []client.RenewRequest {
	held := make([]client.RenewRequest, n)
	c.parallel(n, func(i int) error {
		req := client.AcquireRequest{LockID: fmt.Sprintf("orders/%017d", i), ClientID: sizingClientID(i), RequestID: fmt.Sprintf("%024d", i), TTL: time.Hour}
		res, err := c.client.Acquire(c.b.Context(), &req)
		if err == nil {
			held[i] = client.RenewRequest{LockID: req.LockID, ClientID: req.ClientID, Version: res.Lock.Version, NewTTL: time.Hour}
		}
		return err
	})
	return held
}

func (c *sizedCluster) renew(held []client.RenewRequest, calls int) {
	begun := time.Now()
	c.parallel(calls, func(i int) error {
		_, err := c.client.Renew(c.b.Context(), &held[i%len(held)])
		return err
	})
	c.b.ReportMetric(float64(calls)/time.Since(begun).Seconds(), "renewals/s")
}

func (c *sizedCluster) enqueue(held []client.RenewRequest) {
	c.parallel(len(held)*sizingQueue, func(i int) error {
		_, err := c.client.EnqueueWaiter(c.b.Context(), &client.EnqueueWaiterRequest{LockID: held[i/sizingQueue].LockID, ClientID: sizingClientID(i), Timeout: time.Hour})
		return err
	})
}

// measure reports the largest member's memory and disk. Then it kills and restarts the leader.
func (c *sizedCluster) measure(locks, waiters int) {
	var memory, disk int64
	for _, s := range c.servers {
		size, err := bytesIn(s.dir)
		c.check(err)
		memory, disk = max(memory, c.peakMemory(s)), max(disk, size)
	}
	c.b.ReportMetric(float64(memory>>20), "memory-MiB")
	c.b.ReportMetric(float64(disk>>20), "disk-MiB")
	c.b.ReportMetric(0, "ns/op")

	name := c.status().RaftStatus.LeaderID
	i := slices.IndexFunc(c.servers, func(s *server) bool { return s.name == name })
	if i < 0 {
		c.b.Fatal("the cluster has no leader")
	}
	begun := time.Now()
	c.servers[i].kill()
	_, err := c.client.Acquire(c.b.Context(), &client.AcquireRequest{LockID: "probe", ClientID: "probe", TTL: time.Hour})
	c.check(err)
	c.b.ReportMetric(time.Since(begun).Seconds(), "failover-s")

	begun = time.Now()
	c.check(c.servers[i].start())
	c.awaitReady()
	c.b.ReportMetric(time.Since(begun).Seconds(), "restart-s")

	if got := c.status().LockStats; int(got.ActiveLocksCount) != locks+1 || int(got.TotalWaitersCount) != waiters {
		c.b.Errorf("want %d locks, the probe and %d waiters; got %+v", locks, waiters, got)
	}
}

func (c *sizedCluster) status() *client.ClusterStatus {
	status, err := c.client.GetStatus(c.b.Context(), &client.GetStatusRequest{})
	c.check(err)
	return status
}

// peakMemory is the most that the process has had resident, in bytes.
func (c *sizedCluster) peakMemory(s *server) int64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.pid()))
	c.check(err)
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	var kib int64
	_, err = fmt.Sscan(rest, &kib)
	c.check(err)
	return kib << 10
}
