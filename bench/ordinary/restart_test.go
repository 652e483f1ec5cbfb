//go:build linux

package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
)

// onlyInstance returns a function that runs the one call. Each call is a restart in the same place.
func onlyInstance(b *testing.B) func(service func(context.Context, *embed.Member) error) {
	dir := b.TempDir()
	b.Setenv("XDG_CACHE_HOME", dir)
	return func(service func(context.Context, *embed.Member) error) {
		cfg := embed.Config{Arbiter: arbiter.OpenSQL("sqlite", filepath.Join(dir, "arbiter.db"), "restart"), Logger: slog.New(slog.DiscardHandler)}
		if err := embed.Run(b.Context(), cfg, service); err != nil {
			b.Fatal(err)
		}
	}
}

func ownCPU() time.Duration {
	var used unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &used) // the clock exists
	return time.Duration(used.Nano())
}

// BenchmarkStop measures the CPU time of a graceful stop, without and with many records. Use -benchtime 1x.
func BenchmarkStop(b *testing.B) {
	for unit, n := range map[string]int{"cpu-ms/empty": 0, "cpu-ms/full": records} {
		var before time.Duration
		onlyInstance(b)(func(ctx context.Context, m *embed.Member) error {
			defer func() { before = ownCPU() }()
			if err := client.Do(ctx, m.Client(), "ready", nothing); err != nil {
				return err
			}
			return finish(ctx, m, n, manyCallers)
		})
		b.ReportMetric(float64((ownCPU() - before).Milliseconds()), unit)
	}
}

// BenchmarkTakeover measures a start on another disk with many records in small rows: the time to the first lock,
// and from there to the first work that is saved. Use -benchtime 1x.
func BenchmarkTakeover(b *testing.B) {
	const fewCallers = 8 // records that come together share a row
	run := onlyInstance(b)
	run(func(ctx context.Context, m *embed.Member) error { return finish(ctx, m, records, fewCallers) })
	b.Setenv("XDG_CACHE_HOME", b.TempDir())
	begun, before := time.Now(), ownCPU()
	run(func(ctx context.Context, m *embed.Member) error {
		if err := client.Do(ctx, m.Client(), "ready", nothing); err != nil {
			return err
		}
		granted := time.Now()
		_, err := client.Once(ctx, m.Client(), "first", time.Hour, nothing)
		b.ReportMetric(float64(granted.Sub(begun).Milliseconds()), "ms/lock")
		b.ReportMetric(float64(time.Since(granted).Milliseconds()), "ms/save")
		b.ReportMetric(float64((ownCPU() - before).Milliseconds()), "cpu-ms")
		if err != nil {
			return err
		}
		_, err = client.Once(ctx, m.Client(), "invoice/0", 48*time.Hour, func(context.Context, int64) error { return errors.New("finished work runs again") })
		return err
	})
}

// BenchmarkRestart measures the time to the first lock, without and with the files of 1 000 ended processes. Use -benchtime 1x.
func BenchmarkRestart(b *testing.B) {
	run, name := onlyInstance(b), ""
	run(func(ctx context.Context, m *embed.Member) error {
		lives, _ := filepath.Glob(filepath.Join(os.Getenv("XDG_CACHE_HOME"), "raftlock", "life-*")) // the pattern is valid
		if len(lives) != 1 {
			b.Fatalf("the files of this process are %q", lives)
		}
		file := filepath.Base(lives[0])
		name = file[len("life-"):strings.LastIndex(file, "-")]
		return client.Do(ctx, m.Client(), "ready", nothing)
	})
	for unit, n := range map[string]int{"clean": 0, "stale": 1000} {
		lives := make([]*walstore.Life, n)
		for i := range lives {
			lives[i], _ = walstore.BeginLife(walstore.ThisMachine(), name)
		}
		for _, life := range lives {
			_ = life.Close() // as the end of its process would
		}
		begun, before := time.Now(), ownCPU()
		run(func(ctx context.Context, m *embed.Member) error {
			err := client.Do(ctx, m.Client(), "ready", nothing)
			b.ReportMetric(float64(time.Since(begun).Milliseconds()), "ms/"+unit)
			b.ReportMetric(float64((ownCPU() - before).Milliseconds()), "cpu-ms/"+unit)
			return err
		})
	}
}
