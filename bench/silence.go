//go:build !baseline

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/raftlock/raftlock/bench/internal/host"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
)

const (
	instances     = 5 // so that two are non-members
	remoteClients = 4
	atTheLeader   = "leader"
	unsettled     = "unsettled"
)

// fleet is a cluster with Join and a process for each instance.
type fleet struct {
	in        *instance
	addrs     []string
	secret    string
	processes []*process
}

// measureSilence stops the leader's process several times. Its ports stay open, so no connection is refused.
func measureSilence(ctx context.Context, in *instance, times int) (sample, error) {
	addrs, err := host.FreeAddrs(instances)
	if err != nil {
		return sample{}, err
	}
	f := &fleet{in: in, addrs: addrs, secret: secret.New()}
	for i := range instances {
		p, err := startProcess(ctx, job{System: "join-five", Member: i, Dir: in.dir, Addrs: addrs, Secret: f.secret, RoundTrip: in.roundTrip})
		if err != nil {
			return sample{}, fmt.Errorf("start an instance: %w", err)
		}
		in.onClose(func() error { p.kill(); return nil })
		f.processes = append(f.processes, p)
	}
	result := sample{Pauses: map[string][]float64{}}
	for range times {
		if err := f.silenceLeader(ctx, result.Pauses); err != nil {
			return sample{}, err
		}
	}
	return result, nil
}

// silenceLeader adds the pause of each caller to pauses, by its place.
func (f *fleet) silenceLeader(ctx context.Context, pauses map[string][]float64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if _, err := f.settle(ctx); err != nil {
		return err
	}
	remotes, err := f.startCallers(ctx)
	if err != nil {
		return err
	}
	sleepUntil(ctx, time.Now().Add(500*time.Millisecond+20*f.in.roundTrip)) // the callers find the leader
	places, err := f.settle(ctx)
	if err != nil {
		return err
	}
	leader := f.processes[slices.Index(places, atTheLeader)]
	if err := leader.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		return fmt.Errorf("stop the leader: %w", err)
	}
	since := time.Now()
	seconds, errs := make([]float64, instances+remoteClients), make([]error, instances)
	var callers sync.WaitGroup
	for i, p := range f.processes {
		if p != leader {
			callers.Go(func() { errs[i] = p.ask("stop", since, &seconds[i]) })
		}
	}
	for i, p := range remotes {
		places = append(places, atAClient)
		callers.Go(func() { seconds[instances+i] = p.stop(since) })
	}
	callers.Wait()
	for i, place := range places {
		if place != atTheLeader {
			pauses[place] = append(pauses[place], seconds[i])
		}
	}
	return errors.Join(errors.Join(errs...), ctx.Err(), leader.cmd.Process.Signal(syscall.SIGCONT))
}

// startCallers starts a probe in each instance, and in some new remote clients. It returns the latter.
func (f *fleet) startCallers(ctx context.Context) (remotes []*probe, err error) {
	for _, p := range f.processes {
		if err := p.ask("start", time.Now(), new(string)); err != nil {
			return nil, err
		}
	}
	for i := range remoteClients {
		remote := &instance{roundTrip: f.in.roundTrip}
		if err := dialJoined(remote, f.addrs, f.secret); err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = remote.close() }) // its pause is known by then
		remote.do = doNothing(remote.client)
		remotes = append(remotes, startProbe(ctx, remote, fmt.Sprint("remote", i)))
	}
	return remotes, nil
}

// settle waits for one leader, two followers and two non-members. It returns the place of each instance.
func (f *fleet) settle(ctx context.Context) ([]string, error) {
	places, want := make([]string, instances), []string{atAFollower, atAFollower, atTheLeader, atANonMember, atANonMember}
	return places, await(ctx, func() error {
		for i, p := range f.processes {
			if err := p.ask("place", time.Now(), &places[i]); err != nil {
				return err
			}
		}
		if !slices.Equal(slices.Sorted(slices.Values(places)), want) {
			return fmt.Errorf("the instances are %v, want %v", places, want)
		}
		return nil
	})
}

// ask sends a command to runInstance, and reads the answer.
func (p *process) ask(command string, since time.Time, answer any) error {
	fmt.Fprintln(p.in, command, since.UnixNano())
	if _, err := fmt.Fscanln(p.out, answer); err != nil {
		return fmt.Errorf("ask an instance for %q: %w", command, err)
	}
	return nil
}

// runInstance is the child's side. It answers each command with a line, and ends with its input.
func runInstance(ctx context.Context, j job) error {
	in := &instance{dir: j.Dir, roundTrip: j.RoundTrip}
	m, err := openJoined(in, j.Member, j.Addrs, j.Secret)
	if err != nil {
		return err
	}
	in.do = doNothing(m.Client())
	var caller *probe
	for {
		var command string
		var since int64
		if _, err := fmt.Fscanln(os.Stdin, &command, &since); err != nil {
			return in.close()
		}
		switch command {
		case "place":
			fmt.Println(placeOf(ctx, m))
		case "start":
			if caller != nil {
				caller.cancel() // a silent leader's probe is not stopped
			}
			caller = startProbe(ctx, in, m.Name())
			fmt.Println("started")
		case "stop":
			fmt.Println(caller.stop(time.Unix(0, since)))
		}
	}
}

func placeOf(ctx context.Context, m *embed.Member) string {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	switch node := m.Node(); {
	case doNothing(m.Client())(ctx, "place-"+m.Name()) != nil:
		return unsettled
	case node == nil:
		return atANonMember
	case m.Metrics(ctx).Raft.Voters != members:
		return unsettled
	case node.IsLeader():
		return atTheLeader
	}
	return atAFollower
}
