//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/raftlock/raftlock/bench/internal/host"
)

const instances = 3

// service is the processes of one turn.
type service struct {
	dir       string
	processes []*exec.Cmd // with the Redis server, if there is one
	orders    []*json.Encoder
	outcomes  []*json.Decoder
	cleanups  []func()
}

// result is one load in one turn. Its first two lines are for a call, or for an idle second.
type result struct {
	cpu, switches, packets float64 // cpu is in microseconds
	allocations, entries   float64
	p50, p99               float64 // in milliseconds
	failed                 float64
	memory, goroutines     float64 // of the largest process; memory is in MiB
}

// startService returns when all instances are ready.
func startService(ctx context.Context, of system, parent string) (_ *service, err error) {
	s := new(service)
	defer func() {
		if err != nil {
			s.stop()
		}
	}()
	if s.dir, err = s.tempDir(parent); err != nil {
		return nil, err
	}
	memory, err := s.tempDir("/dev/shm") // a service's database would be on another machine
	if err != nil {
		return nil, err
	}
	r := role{Kind: of.kind, Database: filepath.Join(memory, "arbiter.db")}
	free, err := host.FreeAddrs(1)
	if err != nil {
		return nil, err
	}
	r.Address = free[0]
	if of.kind == "redis" {
		ip, port, _ := net.SplitHostPort(r.Address) // a listener has had it
		if err := s.start(exec.CommandContext(ctx, "redis-server", "--bind", ip, "--port", port, "--dir", s.dir, "--save", "")); err != nil {
			return nil, err
		}
	}
	for r.Number = range instances {
		if err := s.startInstance(ctx, of.program, r); err != nil {
			return nil, err
		}
	}
	_, err = s.collect() // the first outcome says that an instance is ready
	return s, err
}

func (s *service) tempDir(parent string) (string, error) {
	dir, err := os.MkdirTemp(parent, "ordinary")
	s.cleanups = append(s.cleanups, func() { _ = os.RemoveAll(dir) }) // the figures are complete
	return dir, err
}

func (s *service) startInstance(ctx context.Context, program string, r role) error {
	encoded, _ := json.Marshal(r) // it has only numbers and strings
	cmd := exec.CommandContext(ctx, program)
	cmd.Env = append(os.Environ(), roleVariable+"="+string(encoded), "XDG_CACHE_HOME="+s.dir)
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return err
	}
	s.orders, s.outcomes = append(s.orders, json.NewEncoder(in)), append(s.outcomes, json.NewDecoder(out))
	return s.start(cmd)
}

func (s *service) start(cmd *exec.Cmd) error {
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	s.processes = append(s.processes, cmd)
	return nil
}

func (s *service) stop() {
	for _, cmd := range s.processes {
		_ = cmd.Process.Kill() // it may have ended
	}
	for _, cmd := range s.processes {
		_ = cmd.Wait() // it reports the kill
	}
	for _, cleanup := range s.cleanups {
		cleanup()
	}
}

// order gives all instances the same order, and collects their outcomes.
func (s *service) order(o order) (outcome, error) {
	for _, to := range s.orders {
		if err := to.Encode(o); err != nil {
			return outcome{}, err
		}
	}
	return s.collect()
}

// collect waits for an outcome of each instance, and returns their sum.
func (s *service) collect() (all outcome, _ error) {
	for _, from := range s.outcomes {
		var o outcome
		if err := from.Decode(&o); err != nil {
			return all, fmt.Errorf("an instance has ended: %w", err)
		}
		all.Took, all.Failed = append(all.Took, o.Took...), all.Failed+o.Failed
		all.Allocations, all.Entries, all.Goroutines = all.Allocations+o.Allocations, max(all.Entries, o.Entries), max(all.Goroutines, o.Goroutines)
	}
	return all, nil
}

func (s *service) measure(l load, duration time.Duration) (_ result, err error) {
	if _, err := s.order(order{Feature: l.feature, Bare: l.bare}); err != nil { // its start does not count
		return result{}, err
	}
	if l.busyDisk {
		stop := occupyDisk(s.dir)
		defer func() { err = errors.Join(err, stop()) }()
	}
	before, err := usageOf(s.processes)
	if err != nil {
		return result{}, err
	}
	done, err := s.order(order{float64(l.rate) / instances, duration, l.feature, l.bare})
	if err != nil {
		return result{}, err
	}
	after, err := usageOf(s.processes)
	r, units := result{failed: float64(done.Failed), memory: after.memory / 1024, goroutines: float64(done.Goroutines)}, duration.Seconds()
	if n := len(done.Took); n > 0 {
		slices.Sort(done.Took)
		r.p50, r.p99, units = done.Took[n/2].Seconds()*1e3, done.Took[n*99/100].Seconds()*1e3, float64(n)
	} else if l.rate > 0 {
		return result{}, errors.New("no pair has succeeded")
	}
	r.cpu = (after.cpu - before.cpu).Seconds() * 1e6 / units
	r.switches, r.packets = (after.switches-before.switches)/units, (after.packets-before.packets)/units
	r.allocations, r.entries = float64(done.Allocations)/units, float64(done.Entries)/units
	return r, err
}
