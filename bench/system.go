package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
)

const (
	members = 3
	ttl     = 5 * time.Minute
)

var (
	errHeld    = errors.New("somebody else holds the lock")
	errNotHeld = errors.New("the lock was lost before its release")
)

// acquireFunc tries a lock once, and does not wait. The id is new for each call.
type acquireFunc func(ctx context.Context, lock, id string) (releaseFunc, error)

type releaseFunc func(ctx context.Context) error

// system is a lock service, and one way to call it.
type system struct {
	name    string // for -systems
	label   string // for tables and charts
	family  string // its color in charts
	dashes  string // its line in charts
	program string // what it needs on PATH
	start   func(ctx context.Context, in *instance) error

	parts     []part     // where it is measured; nil means only in the rates
	commit    string     // if set, a build of that commit runs it
	twinOf    string     // if set, it is that system as of the commit; see withTwins
	processes *processes // how it runs for a failover
}

// original is the name that the system has in the list of systems.
func (s system) original() string { return cmp.Or(s.twinOf, s.name) }

func (s system) isRaftlock() bool { return strings.HasPrefix(s.label, "raftlock") }

func (s system) isIn(p part) bool { return slices.Contains(s.parts, p) || s.parts == nil && p == rates }

var systems = []system{
	{name: "join", label: "raftlock Do, Join, leader", family: "join", dashes: "8 4", start: throughDo(inProcess(startJoined, atLeader))},
	{name: "join-follower", label: "raftlock Do, Join, follower", family: "join", dashes: "10 3 2 3", start: throughDo(inProcess(startJoined, atFollower))},
	{name: "join-fleet", label: "raftlock Do, Join, many clients", family: "join", start: startFleet},
	{name: "join-five", label: "raftlock Do, Join, five instances", parts: []part{silence}},
	{name: "do", label: "raftlock Do, leader", family: "raftlock", dashes: "8 4", start: throughDo(inProcess(startFixed, atLeader))},
	{name: "do-follower", label: "raftlock Do, follower", family: "raftlock", dashes: "10 3 2 3", start: throughDo(inProcess(startFixed, atFollower))},
	{name: "do-remote", label: "raftlock Do, remote", family: "raftlock", start: throughDo(startRemote)},
	{name: "leader", label: "raftlock Acquire, leader", family: "raw", dashes: "8 4", start: inProcess(startFixed, atLeader)},
	{name: "baseline", label: "raftlock Acquire, commit " + baseline, start: inProcess(startFixed, atLeader), commit: baseline},
	{name: "follower", label: "raftlock Acquire, follower", family: "raw", dashes: "10 3 2 3", start: inProcess(startFixed, atFollower)},
	{name: "remote", label: "raftlock Acquire, remote", family: "raw", start: startRemote, processes: &processes{serveMember, dialMembers}},
	{name: "tls", label: "raftlock Acquire, remote, TLS", family: "raw", dashes: "2 3", start: startRemoteTLS},
	{name: "redis", label: "Redis", family: "redis", program: redisServer, start: startRedis},
	{name: "redis-pipelined", label: "Redis pipelined", family: "redis", dashes: "2 3", program: redisServer, start: startRedisPipelined},
	{name: "hashicorp", label: "hashicorp/raft in process", family: "hashicorp", dashes: "8 4", start: startHashicorp},
	{name: "etcd", label: "etcd in process", family: "etcd", dashes: "8 4", start: startEtcd},
	{name: "etcd-remote", label: "etcd remote", family: "etcd", start: startEtcdRemote, processes: &processes{serveEtcd, dialEtcd}},
}

// allSystems also has those that a run leaves out by default.
func allSystems() []system { return slices.Concat(systems, diskless) }

func namesOf(systems []system) (names []string) {
	for _, s := range systems {
		names = append(names, s.name)
	}
	return names
}

// chooseSystems returns the named systems, without those whose program or commit is missing.
func chooseSystems(names []string, warnings io.Writer) (chosen []system, err error) {
	for _, name := range names {
		if known := namesOf(allSystems()); !slices.Contains(known, name) {
			return nil, fmt.Errorf("-systems: %q is none of %s", name, strings.Join(known, ", "))
		}
	}
	for _, s := range allSystems() {
		if !slices.Contains(names, s.name) {
			continue
		}
		if _, err := exec.LookPath(s.program); s.program != "" && err != nil {
			fmt.Fprintf(warnings, "%s is LEFT OUT: install %s and put it on PATH\n", s.label, s.program)
			continue
		}
		if s.commit != "" && !hasCommit(s.commit) {
			fmt.Fprintf(warnings, "%s is LEFT OUT: run this in a git clone with the whole history\n", s.label)
			continue
		}
		chosen = append(chosen, s)
	}
	if len(chosen) == 0 {
		return nil, errors.New("no system is left to measure")
	}
	return chosen, nil
}

// instance is a running system. The caller sets the first three fields, start sets the rest.
type instance struct {
	dir       string        // empty, for its data
	workers   int           // the most that will call at once
	roundTrip time.Duration // added to each connection to raftlock

	adjust   func(*embed.Config) // if set, it changes each instance with Join
	volatile bool                // Redis stores nothing

	acquire  acquireFunc
	do       func(ctx context.Context, lock string) error // if set, it makes the pairs, and waits for the lock
	client   client.Client                                // nil in other systems than raftlock
	childCPU func(context.Context) (time.Duration, error) // nil without a child process
	members  []*embed.Member                              // of raftlock, with the leader first
	fleet    []*instance                                  // if set, the workers are spread over these clients
	closers  []func() error
}

// withInstance gives use an instance with an empty directory in dir, and removes both afterwards.
func withInstance(dir string, roundTrip time.Duration, use func(*instance) error) (err error) {
	in := &instance{roundTrip: roundTrip}
	if in.dir, err = os.MkdirTemp(dir, "data-"); err != nil {
		return err
	}
	defer syscall.Sync() // the next system must not pay for these writes
	return errors.Join(use(in), in.close(), os.RemoveAll(in.dir))
}

// of returns the instance that a worker calls.
func (in *instance) of(worker int) *instance {
	if in.fleet == nil {
		return in
	}
	return in.fleet[worker%len(in.fleet)]
}

// pair acquires a lock and releases it.
func (in *instance) pair(ctx context.Context, lock, id string) error {
	if in.do != nil {
		return in.do(ctx, lock)
	}
	release, err := in.acquire(ctx, lock, id)
	if err != nil {
		return err
	}
	return release(ctx)
}

func (in *instance) onClose(f func() error) { in.closers = append(in.closers, f) }

func (in *instance) close() (err error) {
	for _, f := range slices.Backward(in.closers) {
		err = errors.Join(err, f())
	}
	return err
}

// await polls until check succeeds, for at most 30 seconds.
func await(ctx context.Context, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for {
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// awaitLeader returns the index of the member that leads.
func awaitLeader[M any](ctx context.Context, cluster []M, leads func(M) bool) (leader int, err error) {
	err = await(ctx, func() error {
		if leader = slices.IndexFunc(cluster, leads); leader < 0 {
			return errors.New("the cluster has no leader")
		}
		return nil
	})
	return leader, err
}

func sleepUntil(ctx context.Context, at time.Time) {
	select {
	case <-ctx.Done():
	case <-time.After(time.Until(at)):
	}
}
