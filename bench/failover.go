package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/raftlock/raftlock/bench/internal/host"
)

// processes is how a system runs with a process for each member.
type processes struct {
	serve func(in *instance, member int, addrs []string) (leads func() bool, err error)
	dial  func(ctx context.Context, in *instance, addrs []string) error
}

// runMember is the child's side. It answers each line with whether it leads, and ends with its input.
func (p *processes) runMember(j job) error {
	in := &instance{dir: j.Dir, roundTrip: j.RoundTrip}
	leads, err := p.serve(in, j.Member, j.Addrs)
	if err != nil {
		return err
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fmt.Println(leads())
	}
	return in.close()
}

// process is the parent's side of runMember and runInstance.
type process struct {
	cmd *exec.Cmd
	in  io.Writer
	out io.Reader
}

func startProcess(ctx context.Context, j job) (*process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	p := &process{cmd: j.command(ctx, self)}
	if p.in, err = p.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if p.out, err = p.cmd.StdoutPipe(); err != nil {
		return nil, err
	}
	return p, p.cmd.Start()
}

func (p *process) leads() (leads bool) {
	fmt.Fprintln(p.in)
	_, err := fmt.Fscanln(p.out, &leads)
	return err == nil && leads
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // it may be dead already
	_ = p.cmd.Wait()         // it reports the signal
}

// measureFailover takes the time from kill -9 of the leader to the next grant.
func measureFailover(ctx context.Context, s system, in *instance) (sample, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	addrs, err := host.FreeAddrs(2 * members)
	if err != nil {
		return sample{}, err
	}
	cluster := make([]*process, members)
	for i := range cluster {
		if cluster[i], err = startProcess(ctx, job{System: s.name, Member: i, Dir: in.dir, Addrs: addrs, RoundTrip: in.roundTrip}); err != nil {
			return sample{}, fmt.Errorf("start a member: %w", err)
		}
		in.onClose(func() error { cluster[i].kill(); return nil })
	}
	if _, err := awaitLeader(ctx, cluster, (*process).leads); err != nil {
		return sample{}, err
	}
	if err := s.processes.dial(ctx, in, addrs[members:]); err != nil {
		return sample{}, err
	}
	if _, err := (load{workers: 1}).measure(ctx, in, 300*time.Millisecond); err != nil {
		return sample{}, fmt.Errorf("warm up for the failover: %w", err)
	}
	leader, err := awaitLeader(ctx, cluster, (*process).leads)
	if err != nil {
		return sample{}, err
	}
	killed := time.Now()
	cluster[leader].kill()
	granted, err := firstGrant(ctx, in.acquire)
	return sample{P50: milliseconds(granted.Sub(killed))}, err
}

// firstGrant starts a call every 10 ms until one succeeds. A single call would measure a
// timeout: etcd waits for seconds if it has passed the call on to the dead leader.
func firstGrant(ctx context.Context, acquire acquireFunc) (time.Time, error) {
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	granted := make(chan time.Time)
	for i := 0; ; i++ {
		calls.Go(func() {
			name := fmt.Sprint("failover-", i)
			if _, err := acquire(ctx, name, name); err == nil {
				select {
				case granted <- time.Now():
				case <-ctx.Done():
				}
			}
		})
		select {
		case at := <-granted:
			return at, nil
		case <-ctx.Done():
			return time.Time{}, fmt.Errorf("no grant after the leader was killed: %w", ctx.Err())
		case <-time.After(10 * time.Millisecond):
		}
	}
}
