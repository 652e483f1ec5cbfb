package raftlock

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/raftlock/raftlock/internal/model/command"
)

// benchIDs returns n lock ids of 25 bytes, in no order: what a service that
// locks orders or tenants by a random id has.
func benchIDs(n int) []string {
	rng := rand.New(rand.NewPCG(1, 2))
	ids := make([]string, n)
	for i := range ids {
		ids[i] = fmt.Sprintf("bench/%016x%03d", rng.Uint64(), i%1000)
	}
	return ids
}

// fillTable takes each lock once, with an owner and a request of 16 bytes.
func fillTable(tb testing.TB, t *table, ids []string, ttl command.Span) {
	tb.Helper()
	e := command.Entry{Stamp: t.Now() + 1, Wall: 1_700_000_000_000_000, Bounds: command.Bounds{Locks: 1 << 40}}
	for i, id := range ids {
		e.Commands = append(e.Commands, command.Command{
			Kind: command.Acquire, Attempt: 1, Lock: id,
			Client: fmt.Sprintf("client-%09d", i), Request: fmt.Sprintf("request-%08d", i),
			TTL: ttl, Arrival: e.Stamp,
		})
		if len(e.Commands) == 1024 || i == len(ids)-1 {
			t.apply(&e)
			e.Stamp += 1000
			e.Commands = nil // like decoded entries: nothing is shared
		}
	}
}

// BenchmarkAcquireRelease is the hot path: one pair per iteration, 512 pairs an
// entry, on the given number of names.
func BenchmarkAcquireRelease(b *testing.B) {
	for _, c := range []struct{ names, held int }{{1_000, 0}, {1_000, 1_000_000}, {1_000_000, 0}} {
		b.Run(fmt.Sprintf("names=%d/held=%d", c.names, c.held), func(b *testing.B) {
			ids := benchIDs(c.names + c.held)
			t := newTable()
			fillTable(b, t, ids[c.names:], 1<<60)
			benchPairs(b, t, ids[:c.names])
		})
	}
}

func benchPairs(b *testing.B, t *table, ids []string) {
	const batch = 512
	take := command.Entry{Bounds: command.Bounds{Locks: 1 << 40}, Commands: make([]command.Command, batch)}
	back := command.Entry{Commands: make([]command.Command, batch)}
	b.ReportAllocs()
	runtime.GC()
	b.ResetTimer()
	next := 0
	for n := 0; n < b.N; n += batch {
		stamp := t.Now() + 1_000_000
		take.Stamp, back.Stamp = stamp, stamp+500_000
		for i := range batch {
			id := ids[(next+i)%len(ids)]
			take.Commands[i] = command.Command{
				Kind: command.Acquire, Attempt: 1, Lock: id, Arrival: stamp,
				Client: "client-of-bench1", Request: "request-of-bench", TTL: 30_000_000_000,
			}
		}
		out := t.apply(&take)
		for i := range batch {
			c := &take.Commands[i]
			back.Commands[i] = command.Command{
				Kind: command.Release, Lock: c.Lock, Client: c.Client, Arrival: stamp,
				Version: out.Results[i].Lock.Version,
			}
		}
		t.apply(&back)
		next += batch
	}
}

// BenchmarkHeldMemory reports the bytes that one held lock takes, at a million,
// with everything that stands for it.
func BenchmarkHeldMemory(b *testing.B) {
	const n = 1_000_000
	for range b.N {
		before := heapBytes()
		t := newTable()
		func() { fillTable(b, t, benchIDs(n), 1<<60) }()
		b.ReportMetric(float64(heapBytes()-before)/n, "B/lock")
		r := restore(t.clone())
		t = nil
		b.ReportMetric(float64(heapBytes()-before)/n, "restored-B/lock")
		runtime.KeepAlive(r)
	}
}

func heapBytes() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// BenchmarkSweep brings about 10 000 ends that are due at once: ten entries.
func BenchmarkSweep(b *testing.B) {
	ids := benchIDs(10_000)
	b.ReportAllocs()
	for range b.N {
		b.StopTimer()
		t := newTable()
		fillTable(b, t, ids, 1_000_000_000)
		b.StartTimer()
		for more := true; more; {
			more = t.apply(&command.Entry{Stamp: 100_000_000_000}).More
		}
	}
}
