package stores_test

import (
	"bufio"
	"cmp"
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

// The defaults of the library.
const defaultGrace, defaultTTL = time.Minute, 30 * time.Second

// fleetConfig is how a deployment begins. A change applies to the instances that start afterwards.
type fleetConfig struct {
	program        string
	driver         string
	socket, dbName string // of the database server
	bucketURL      string // of the server, with the driver "s3"
	grace, ttl     time.Duration
	timed          bool // a limit that is missed fails the test

	withoutJoin bool // also without a name and a directory; a deployment that begins so has no secret either
	sharedPool  bool // arbiter.SQL in place of arbiter.OpenSQL
	drain       time.Duration
	host        *host // that all instances share, with -arbiter.hosts
}

// fleet is a Deployment of internal/service with empty directories, and one remote client that lives as
// long as the test. Each instance has a loopback address with a proxy in front, or a host of its own.
type fleet struct {
	fleetConfig
	t                            *testing.T
	dir, record                  string
	disks                        string // of its machines; it is removed only after finish has ended their processes
	secret, nextSecret, secrets  string // secrets is the setting of new instances
	advertisedPort, listenedPort string
	events                       *eventFile
	remote                       *pod
	started                      []*pod

	mu      sync.Mutex // for writers of running, and the proxies
	running []*pod
}

type pod struct {
	name, ip string
	host     *host // nil on loopback
	cmd      *exec.Cmd
	input    io.WriteCloser
	log      testlog.Buffer
	gone     chan struct{}
	err      error // how it has ended
	endedAt  time.Time
	cleanUp  []func()

	cutOff   atomic.Bool  // it reaches only the other pods that are cut off
	database atomic.Int32 // a flow
}

// newFleetConfig builds the service, and starts PostgreSQL.
func newFleetConfig(t *testing.T) fleetConfig {
	if *ownHosts {
		needRouter(t)
	}
	cfg := fleetConfig{driver: "pgx", socket: socketOfPostgreSQL(startPostgreSQL(t)), dbName: "postgres", grace: 30 * time.Second, ttl: defaultTTL, timed: true}
	cfg.program = buildService(t)
	return cfg
}

func buildService(t *testing.T) (program string) {
	program = filepath.Join(t.TempDir(), "service")
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-o", program, "./internal/service").CombinedOutput(); err != nil {
		t.Fatalf("build the service: %v\n%s", err, out)
	}
	return program
}

func newFleet(t *testing.T, cfg fleetConfig) *fleet {
	f := &fleet{fleetConfig: cfg, t: t, dir: testsize.MemoryDir(t), disks: t.TempDir(), record: rand.Text(), secret: secret.New(), nextSecret: secret.New()}
	if !cfg.withoutJoin {
		f.secrets = f.secret
	}
	f.advertisedPort = "7101"
	if !*ownHosts {
		_, f.advertisedPort, _ = net.SplitHostPort(testport.Reserve(t))
		_, f.listenedPort, _ = net.SplitHostPort(testport.Reserve(t))
	}
	if cfg.socket != "" {
		f.useServer(cfg.socket)
	}
	file, err := os.Create(filepath.Join(f.dir, "events"))
	must(t, err)
	f.events = &eventFile{t: t, reader: bufio.NewReader(file)}
	t.Cleanup(func() {
		defer file.Close()
		f.finish()
	})
	return f
}

func (f *fleet) startRemote() {
	f.remote = &pod{name: "remote"}
	env := []string{"ENDPOINTS=peers.test.:" + f.advertisedPort}
	if f.secrets != "" {
		env = append(env, "SECRET="+f.secret+","+f.nextSecret)
	}
	f.launch(f.remote, env...)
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
	line := []string{f.program}
	if p.host != nil {
		line = append(p.host.enter(), f.program)
	}
	p.cmd, p.gone = exec.Command(line[0], line[1:]...), make(chan struct{})
	p.cmd.Env = append(append(os.Environ(), "NAME="+p.name, fmt.Sprint("TTL=", f.ttl)), env...)
	p.cmd.Dir, p.cmd.Stderr, p.cmd.SysProcAttr = f.dir, &p.log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var err error
	p.input, err = p.cmd.StdinPipe()
	must(f.t, err)
	must(f.t, p.cmd.Start())
	f.started = append(f.started, p)
	go func() {
		defer close(p.gone)
		p.err = p.cmd.Wait()
		p.endedAt = time.Now()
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
	p := &pod{name: cmp.Or(name, fmt.Sprint("web-", len(f.started)))}
	env := slices.Concat(f.place(p), f.connectToDatabase(p), f.settings(p))
	f.launch(p, env...)
	f.publish(append(slices.Clone(f.running), p))
	p.tell("status")
	return p
}

// place gives a pod its address, and returns the variables for that.
func (f *fleet) place(p *pod) []string {
	if !*ownHosts {
		p.ip = fmt.Sprint("127.72.0.", 1+len(f.started))
		advertised, listened := p.ip+":"+f.advertisedPort, p.ip+":"+f.listenedPort
		p.cleanUp = append(p.cleanUp, startProxy(listenAt(f.t, advertised), "tcp", listened, func(conn net.Conn) func() flow { return f.peerFlow(conn, p) }))
		return []string{"RAFTLOCK_LISTEN_PEER=" + listened, "RAFTLOCK_ADVERTISE_PEER=" + advertised, "XDG_CACHE_HOME=" + filepath.Join(f.dir, p.ip)}
	}
	if p.host = f.host; p.host == nil {
		p.host = newHost(f.t)
		p.cleanUp = append(p.cleanUp, p.host.remove)
	}
	p.ip = p.host.ip
	return []string{"XDG_CACHE_HOME=" + filepath.Join(f.dir, p.ip)}
}

// settings has a variable of the library only for what differs from its defaults.
func (f *fleet) settings(p *pod) []string {
	env := []string{fmt.Sprint("DRAIN=", f.drain)}
	if f.secrets != "" {
		env = append(env, "RAFTLOCK_SECRET="+f.secrets)
	}
	if !f.withoutJoin {
		env = append(env, "RAFTLOCK_JOIN=peers.test.:"+f.advertisedPort, "RAFTLOCK_NAME="+p.name, "RAFTLOCK_DATA_DIR="+p.name)
	}
	if f.grace != defaultGrace || f.ttl != defaultTTL {
		env = append(env, fmt.Sprint("RAFTLOCK_ARBITER_GRACE=", f.grace), fmt.Sprint("RAFTLOCK_DEFAULT_TTL=", f.ttl))
	}
	if f.sharedPool {
		env = append(env, "SHARED_POOL=yes")
	}
	return env
}

// cutOff lets pods reach only each other, the remote client and the database, until heal is called.
func (f *fleet) cutOff(pods ...*pod) (heal func()) {
	set := func(cut bool, verb string) {
		for _, p := range pods {
			p.cutOff.Store(cut)
		}
		if *ownHosts {
			routeApart(f.t, verb, pods)
		}
	}
	set(true, "add")
	return func() { set(false, "delete") }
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

func (f *fleet) signal(sig os.Signal, pods ...*pod) {
	for _, p := range pods {
		must(f.t, p.cmd.Process.Signal(sig))
	}
}

// stop shuts pods down, all at once.
func (f *fleet) stop(pods ...*pod) {
	f.t.Helper()
	for _, p := range pods {
		must(f.t, p.input.Close())
	}
	f.awaitExit(pods...)
}

func (f *fleet) awaitExit(pods ...*pod) {
	f.t.Helper()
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
		for _, stop := range p.cleanUp {
			stop()
		}
	}
	f.publish(slices.DeleteFunc(f.instances(), func(p *pod) bool { return slices.Contains(pods, p) }))
}

// roll replaces each instance as a Deployment does: it stops an old one as soon as a new one is ready.
func (f *fleet) roll() {
	f.t.Helper()
	for _, old := range f.instances() {
		f.replace(old)
	}
}

func (f *fleet) replace(old *pod) *pod {
	f.t.Helper()
	p := f.startOn("")
	f.await(p.name+" is ready", func() bool { return f.status(p).subject != "unready" })
	p.tell("share busy")
	f.stop(old)
	return p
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
