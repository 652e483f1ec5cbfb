package sqlrow_test

import (
	"bufio"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// fleetConfig is what all deployments of a test have in common.
type fleetConfig struct {
	program    string // of the instances that start from now on
	postgres   string // the path of the server's socket
	grace, ttl time.Duration
	timed      bool // a limit that is missed fails the test
}

// fleet is a Deployment of internal/service with empty directories, and one remote client that
// lives as long as the test. Each instance has a loopback address of its own, with a proxy in front.
type fleet struct {
	fleetConfig
	t                            *testing.T
	dir, record                  string
	secret, nextSecret, secrets  string // secrets is the setting of new instances
	advertisedPort, listenedPort string
	events                       *eventFile
	remote                       *pod
	started                      []*pod

	mu      sync.Mutex // for writers of running, and the proxies
	running []*pod
}

type pod struct {
	name, ip  string
	cmd       *exec.Cmd
	input     io.WriteCloser
	log       testlog.Buffer
	gone      chan struct{}
	err       error // how it has ended
	stopProxy []func()

	cutOff   atomic.Bool  // it reaches only the other pods that are cut off
	database atomic.Int32 // a flow
}

// newFleetConfig builds the service, and starts PostgreSQL.
func newFleetConfig(t *testing.T) fleetConfig {
	_, dir, _ := strings.Cut(startPostgreSQL(t), "host=")
	program := filepath.Join(t.TempDir(), "service")
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-o", program, "./internal/service").CombinedOutput(); err != nil {
		t.Fatalf("build the service: %v\n%s", err, out)
	}
	return fleetConfig{program: program, postgres: filepath.Join(dir, ".s.PGSQL.5432"), grace: 30 * time.Second, ttl: 30 * time.Second, timed: true}
}

func newFleet(t *testing.T, cfg fleetConfig) *fleet {
	f := &fleet{fleetConfig: cfg, t: t, dir: testsize.MemoryDir(t), record: rand.Text(), secret: secret.New(), nextSecret: secret.New()}
	f.secrets = f.secret
	_, f.advertisedPort, _ = net.SplitHostPort(testport.Reserve(t))
	_, f.listenedPort, _ = net.SplitHostPort(testport.Reserve(t))
	file, err := os.Create(filepath.Join(f.dir, "events"))
	must(t, err)
	f.events = &eventFile{t: t, reader: bufio.NewReader(file)}
	t.Cleanup(func() {
		defer file.Close()
		f.finish()
	})
	f.remote = &pod{name: "remote"}
	f.launch(f.remote, "LISTEN=", "SECRET="+f.secret+","+f.nextSecret)
	return f
}

// finish ends all processes, and checks what they have seen.
func (f *fleet) finish() {
	for _, p := range f.running {
		if p.ended() {
			f.t.Errorf("%s has ended by itself: %v", p.name, p.err)
		}
	}
	f.kill(f.started...)
	f.events.checkOneHolder()
	f.events.checkTokensRise()
	if f.t.Failed() {
		f.t.Logf("events:\n%s", f.events.story())
		for _, p := range f.started {
			f.t.Logf("log of %s at %s:\n%s", p.name, p.ip, &p.log)
		}
	}
}

func (f *fleet) launch(p *pod, env ...string) {
	p.cmd, p.gone = exec.Command(f.program), make(chan struct{})
	p.cmd.Env = append(append(os.Environ(), "NAME="+p.name, "JOIN=peers.test.:"+f.advertisedPort, fmt.Sprint("TTL=", f.ttl)), env...)
	p.cmd.Dir, p.cmd.Stderr, p.cmd.SysProcAttr = f.dir, &p.log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var err error
	p.input, err = p.cmd.StdinPipe()
	must(f.t, err)
	must(f.t, p.cmd.Start())
	f.started = append(f.started, p)
	go func() {
		defer close(p.gone)
		p.err = p.cmd.Wait()
	}()
}

// start starts instances with new names and addresses.
func (f *fleet) start(n int) (pods []*pod) {
	for range n {
		pods = append(pods, f.startOn(""))
	}
	return pods
}

// startOn starts an instance with the name and the directory of an earlier one, or else with new ones.
func (f *fleet) startOn(name string) *pod {
	p := &pod{name: name, ip: fmt.Sprint("127.72.0.", len(f.started))}
	if name == "" {
		p.name = fmt.Sprint("web-", len(f.started))
	}
	advertised, listened := p.ip+":"+f.advertisedPort, p.ip+":"+f.listenedPort
	peers, database := listenAt(f.t, advertised), listenAt(f.t, "127.0.0.1:0")
	p.stopProxy = []func(){
		startProxy(peers, "tcp", listened, func(conn net.Conn) func() flow { return f.peerFlow(conn, p) }),
		startProxy(database, "unix", f.postgres, func(net.Conn) func() flow { return func() flow { return flow(p.database.Load()) } }),
	}
	f.launch(p, "DATA="+p.name, "LISTEN="+listened, "ADVERTISE="+advertised, "SECRET="+f.secrets, "ARBITER="+f.record,
		fmt.Sprint("GRACE=", f.grace), fmt.Sprintf("DATABASE=postgres://postgres@%s/postgres?sslmode=disable", database.Addr()))
	f.publish(append(slices.Clone(f.running), p))
	p.tell("status")
	return p
}

// peerFlow stalls the connections that cross a partition. The remote client reaches both sides.
func (f *fleet) peerFlow(conn net.Conn, to *pod) func() flow {
	dialer := sync.OnceValue(func() *pod {
		socket, err := socketOf(conn)
		if err != nil {
			f.t.Errorf("find out who has dialed: %v", err)
			return nil
		}
		for _, p := range append(f.instances(), f.remote) {
			if ownsSocket(p.cmd.Process.Pid, socket) {
				return p
			}
		}
		return nil
	})
	return func() flow {
		if !slices.ContainsFunc(f.instances(), func(p *pod) bool { return p.cutOff.Load() }) {
			return passing
		}
		switch from := dialer(); {
		case from == nil: // it has hung up, or its name is not published yet
			return reset
		case from != f.remote && from.cutOff.Load() != to.cutOff.Load():
			return stalled
		}
		return passing
	}
}

func (f *fleet) instances() []*pod {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.running)
}

// publish makes the name in Join resolve to these pods.
func (f *fleet) publish(pods []*pod) {
	f.mu.Lock()
	f.running = pods
	f.mu.Unlock()
	var ips []string
	for _, p := range pods {
		ips = append(ips, p.ip)
	}
	file := filepath.Join(f.dir, "peers")
	must(f.t, os.WriteFile(file+".new", []byte(strings.Join(ips, " ")), 0o600))
	must(f.t, os.Rename(file+".new", file))
}

// kill ends pods without a shutdown.
func (f *fleet) kill(pods ...*pod) {
	for _, sig := range []os.Signal{syscall.SIGSTOP, syscall.SIGKILL} { // so that none sees the others die
		for _, p := range pods {
			_ = p.cmd.Process.Signal(sig) // it may have ended
		}
	}
	f.remove(pods)
}

// stop shuts pods down, all at once.
func (f *fleet) stop(pods ...*pod) {
	f.t.Helper()
	for _, p := range pods {
		must(f.t, p.input.Close())
	}
	for _, p := range pods {
		f.await(p.name+" ends", p.ended)
		gaveUp := p.cmd.ProcessState.ExitCode() == 1 // Close does not wait long for an overloaded machine
		if p.err != nil && (f.timed || !gaveUp) {
			f.t.Errorf("%s has ended with %v", p.name, p.err)
		}
	}
	f.remove(pods)
}

func (f *fleet) remove(pods []*pod) {
	for _, p := range pods {
		<-p.gone
		for _, stop := range p.stopProxy {
			stop()
		}
	}
	f.publish(slices.DeleteFunc(f.instances(), func(p *pod) bool { return slices.Contains(pods, p) }))
}

// roll replaces each instance as a Deployment does: it stops an old one as soon as a new one is ready.
func (f *fleet) roll() {
	f.t.Helper()
	for _, old := range f.instances() {
		p := f.startOn("")
		f.await(p.name+" is ready", func() bool { return f.status(p).subject != "unready" })
		p.tell("share busy")
		f.stop(old)
	}
}

func (p *pod) tell(commands ...string) {
	for _, command := range commands {
		_, _ = fmt.Fprintln(p.input, command) // finish reports a pod that has ended
	}
}

func (p *pod) ended() bool {
	select {
	case <-p.gone:
		return true
	default:
		return false
	}
}
