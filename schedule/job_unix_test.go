//go:build unix

package schedule

import (
	"fmt"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/testcluster"
)

// BenchmarkIdleJobs measures what 1 000 jobs that are not due add to a process with one member.
// A round is one minute, in which each job wakes up once.
func BenchmarkIdleJobs(b *testing.B) {
	const jobs = 1000
	locks := testcluster.New(b, 1).Node(0).Client()
	member := percentOfACore(b, func() { time.Sleep(20 * time.Second) })
	before := memoryInUse()
	var running sync.WaitGroup
	b.Cleanup(running.Wait)
	for i := range jobs {
		running.Go(func() {
			if err := Run(b.Context(), locks, fmt.Sprint("job-", i), "@yearly", nothing); b.Context().Err() == nil {
				b.Error(err)
			}
		})
	}
	for range time.Tick(time.Second) {
		if list, err := jobrecord.List(b.Context(), locks, "*"); err != nil || b.Failed() {
			b.Fatal(err)
		} else if len(list) == jobs {
			break
		}
	}
	memory := memoryInUse() - before
	all := percentOfACore(b, func() {
		for b.Loop() {
			time.Sleep(time.Minute)
		}
	})
	b.ReportMetric(member, "%core-member")
	b.ReportMetric(all-member, "%core-jobs")
	b.ReportMetric(memory/1e6, "MB")
}

func memoryInUse() float64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapInuse + m.StackInuse)
}

func percentOfACore(b *testing.B, during func()) float64 {
	begun, used := time.Now(), processorTime(b)
	during()
	return 100 * float64(processorTime(b)-used) / float64(time.Since(begun))
}

func processorTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
