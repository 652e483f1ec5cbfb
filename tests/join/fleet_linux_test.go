package join

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/adapter/peerwire"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/join/operator"
	"github.com/raftlock/raftlock/internal/join/protocol"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/internal/testutil/testwait"
)

const (
	peersName = "peers.raftlock.test."
	grace     = 2 * time.Second
	patience  = 2 * time.Minute
)

func TestMain(m *testing.M) {
	if os.Getenv("JOIN_LISTEN") == "" {
		testsize.InBubbles()
		os.Exit(m.Run())
	}
	if err := runInstance(); err != nil {
		fmt.Fprintln(os.Stderr, "CALL FAILED:", err)
		os.Exit(1)
	}
}

func resolverAt(server string) *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", server)
	}}
}

// runInstance is a service that takes a lock again and again, until its input ends. With JOIN_IDLE,
// it takes only one.
func runInstance() error {
	net.DefaultResolver = resolverAt(os.Getenv("JOIN_DNS"))
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	m, err := embed.Start(ctx, embed.Config{
		Join: []string{os.Getenv("JOIN_NAME")}, Secret: os.Getenv("JOIN_SECRET"), DataDir: "locks", ListenPeer: os.Getenv("JOIN_LISTEN"),
		VoterGrace: grace, LeaveTimeout: patience, Logger: slog.Default(),
	})
	if err != nil {
		return err
	}
	fmt.Println(m.Name())
	if os.Getenv("JOIN_IDLE") == "" {
		_, err = work(ctx, m.Client(), m.Name(), 100*time.Millisecond)
	} else if err = client.Do(ctx, m.Client(), m.Name(), func(context.Context, int64) error { return nil }); err == nil {
		<-ctx.Done()
	}
	return errors.Join(err, m.Close())
}

// work takes and releases a lock until ctx ends. It returns the longest time for such a pair.
func work(ctx context.Context, locks client.Client, lock string, pause time.Duration) (longest time.Duration, err error) {
	for tick := time.Tick(pause); ctx.Err() == nil && err == nil; <-tick {
		begun := time.Now()
		err = client.Do(context.Background(), locks, lock, func(context.Context, int64) error { return nil })
		longest = max(longest, time.Since(begun))
	}
	return longest, err
}

// fleet is processes that each have a loopback address of their own, behind one name.
type fleet struct {
	tb                     testing.TB
	dir, secret, port, dns string
	keys                   *secret.Keyring
	log                    testlog.Buffer
	started                int
	admin                  client.Client

	mu      sync.Mutex // for writers of running, and the DNS server
	running []*process
}

type process struct {
	*exec.Cmd
	ip    netip.Addr
	input io.Closer
	out   testlog.Buffer
}

func (p *process) name() string { return strings.TrimSpace(p.out.String()) }

func newFleet(tb testing.TB, size int) *fleet {
	server, err := net.ListenPacket("udp", "127.0.0.1:0")
	check(tb, err)
	f := &fleet{tb: tb, dir: testsize.MemoryDir(tb), secret: secret.New(), dns: server.LocalAddr().String()}
	_, f.port, _ = net.SplitHostPort(testport.Reserve(tb))
	f.keys, err = secret.Parse(f.secret)
	check(tb, err)
	go f.serveDNS(server)
	usual := net.DefaultResolver
	net.DefaultResolver = resolverAt(f.dns)
	tb.Cleanup(func() {
		f.end(true, f.running...)
		net.DefaultResolver, _ = usual, server.Close()
		if text := f.log.String(); tb.Failed() || strings.Contains(text, "CALL FAILED") || strings.Contains(text, f.secret) {
			tb.Errorf("log of the instances:\n%s", text)
		}
	})
	f.start(size)
	source, _ := certs.Open(f.keys.TLS(), certs.Files{}, nil)
	dialer := peerwire.NewDialer(source, peerwire.CheckHost, nil)
	defer dialer.Close()
	ctx, cancel := context.WithTimeout(tb.Context(), patience)
	defer cancel()
	check(tb, (operator.Operator{Transport: dialer, Addresses: []string{peersName + ":" + f.port}}).Init(ctx, protocol.InitRequest{}))
	f.admin = f.dial()
	f.settle()
	return f
}

func (f *fleet) serveDNS(server net.PacketConn) {
	for packet := make([]byte, 1500); ; {
		n, from, err := server.ReadFrom(packet)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if m.Unpack(packet[:n]) != nil || len(m.Questions) != 1 {
			continue
		}
		m.Response, m.Authoritative, m.Additionals = true, true, nil
		f.mu.Lock()
		for _, p := range f.running {
			if q := m.Questions[0]; q.Type == dnsmessage.TypeA && q.Name.String() == peersName {
				m.Answers = append(m.Answers, dnsmessage.Resource{
					Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: p.ip.As4()},
				})
			}
		}
		f.mu.Unlock()
		answer, _ := m.Pack()
		_, _ = server.WriteTo(answer, from)
	}
}

// dial returns a remote client that knows only the name.
func (f *fleet) dial() client.Client {
	locks, err := client.Dial(client.Config{Endpoints: []string{peersName + ":" + f.port}, TLS: f.keys.TLS(), Stream: client.StreamOn,
		DialOptions: []grpc.DialOption{grpc.WithNoProxy()}})
	check(f.tb, err)
	f.tb.Cleanup(func() { _ = locks.Close() })
	return locks
}

func (f *fleet) start(n int) {
	self, err := os.Executable()
	check(f.tb, err)
	for range n {
		f.started++
		p := &process{Cmd: exec.Command(self), ip: netip.AddrFrom4([4]byte{127, 71, byte(f.started / 250), byte(1 + f.started%250)})}
		p.Env = append(os.Environ(), "JOIN_DNS="+f.dns, "JOIN_NAME="+peersName+":"+f.port, "JOIN_SECRET="+f.secret, "JOIN_LISTEN="+p.ip.String()+":"+f.port)
		p.Dir, p.Stdout, p.Stderr = filepath.Join(f.dir, p.ip.String()), &p.out, &f.log
		p.input, err = p.StdinPipe()
		check(f.tb, errors.Join(err, os.Mkdir(p.Dir, 0o700), p.Start()))
		f.mu.Lock()
		f.running = append(f.running, p)
		f.mu.Unlock()
	}
}

func (f *fleet) end(kill bool, processes ...*process) {
	for _, p := range processes {
		if kill {
			_ = p.Process.Kill()
		}
		_ = p.input.Close()
	}
	for _, p := range processes {
		if err := p.Wait(); err != nil && !kill {
			f.tb.Errorf("%s: %v", p.name(), err)
		}
		check(f.tb, os.RemoveAll(p.Dir))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.running = slices.DeleteFunc(slices.Clone(f.running), func(p *process) bool { return slices.Contains(processes, p) })
}

// settle waits until all instances are ready, and the members are three voters that run.
func (f *fleet) settle() (leader *process) {
	f.tb.Helper()
	testwait.Until(f.tb, patience, 100*time.Millisecond, "three live voters", func() bool {
		if slices.ContainsFunc(f.running, func(p *process) bool { return p.name() == "" }) {
			return false
		}
		leader = f.settledLeader()
		return leader != nil
	})
	return leader
}

func (f *fleet) settledLeader() (leader *process) {
	_, _ = f.admin.GetLockInfo(f.tb.Context(), &client.GetLockInfoRequest{LockID: "none"}) // it finds the leader
	one, err := client.Dial(client.Config{Endpoints: []string{f.admin.GetLeaderAddress()}, TLS: f.keys.TLS()})
	if err != nil {
		return nil
	}
	defer one.Close()
	status, err := one.GetStatus(f.tb.Context(), &client.GetStatusRequest{IncludeMembers: true})
	if err != nil {
		return nil
	}
	members := slices.DeleteFunc(status.Members, func(m *client.MemberStatus) bool { return m.Role == "Client" })
	for _, m := range members {
		i := slices.IndexFunc(f.running, func(p *process) bool { return p.name() == m.Name })
		if i < 0 || len(members) != 3 || m.Role != "Leader" && m.Role != "Follower" {
			return nil
		}
		if m.Role == "Leader" {
			leader = f.running[i]
		}
	}
	return leader
}

// replaceOldest is one step of a rolling update.
func (f *fleet) replaceOldest(kill bool) {
	f.start(1)
	f.settle()
	f.end(kill, f.running[0])
}
