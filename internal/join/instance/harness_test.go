package instance

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/operator"
	"github.com/raftlock/raftlock/internal/join/protocol"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
)

// site is instances on a network in memory. Unlike testcluster.Deployment, it can hold two clusters.
type site struct {
	tb      testing.TB
	network *memnet.Network
	traffic traffic
	join    atomic.Pointer[[]string]
}

func newSite(tb testing.TB, join ...string) *site {
	s := &site{tb: tb, network: memnet.New()}
	s.list(join...)
	return s
}

func (s *site) list(hosts ...string) {
	var addrs []string
	for _, host := range hosts {
		addrs = append(addrs, host+":1")
	}
	s.join.Store(&addrs)
}

func (s *site) open(host string, disk *memoryDisk, adjust ...func(*Config)) (*Instance, error) {
	cfg := Config{
		Host: host, Address: host + ":1", Disk: disk, Transport: countingTransport{s.network.Transport(host + ":1"), &s.traffic},
		Resolve: func(context.Context) ([]string, error) { return slices.Clone(*s.join.Load()), nil },
	}
	for _, change := range adjust {
		change(&cfg)
	}
	in, err := Open(cfg)
	if err == nil {
		s.tb.Cleanup(func() { _ = in.Close() })
	}
	return in, err
}

func (s *site) start(host string, adjust ...func(*Config)) *Instance {
	in, err := s.open(host, &memoryDisk{member: raftlock.NewMemoryStorage()}, adjust...)
	s.check(err)
	return in
}

// found lists only these hosts, and makes them a cluster.
func (s *site) found(hosts ...string) (all []*Instance) {
	s.list(hosts...)
	for _, host := range hosts {
		all = append(all, s.start(host))
	}
	s.init(all[0], len(all))
	return all
}

// withClients makes a cluster of three voters and these further hosts, and waits until it is idle.
func (s *site) withClients(hosts ...string) (leader *Instance, clients []*Instance) {
	voters := s.found("a", "b", "c")
	for _, host := range hosts {
		clients = append(clients, s.start(host))
		time.Sleep(70 * time.Millisecond) // so they report in turn
	}
	time.Sleep(10 * time.Second)
	return voters[slices.IndexFunc(voters, func(in *Instance) bool { return in.Node().IsLeader() })], clients
}

func (s *site) init(at *Instance, expect int) {
	ctx, cancel := context.WithTimeout(s.tb.Context(), time.Minute)
	defer cancel()
	s.check(operatorAt(at).Init(ctx, protocol.InitRequest{Expect: expect}))
	time.Sleep(2 * time.Second)
}

func operatorAt(in *Instance) operator.Operator {
	return operator.Operator{Transport: in.cfg.Transport, Addresses: []string{in.cfg.Host + ":1"}}
}

func (s *site) check(err error) {
	s.tb.Helper()
	if err != nil {
		s.tb.Fatal(err)
	}
}

// traffic counts the dials of all instances, and their questions and answers: whole ones, and repeats.
type traffic struct{ dials, messages, repeats atomic.Int64 }

func (t *traffic) count(frame []byte) {
	if bytes.HasPrefix(frame, []byte(protocol.MessagePrefix)) {
		t.messages.Add(1)
	} else if string(frame) == protocol.RepeatFrame {
		t.repeats.Add(1)
	}
}

type countingTransport struct {
	raftlock.Transport
	*traffic
}

func (t countingTransport) Dial(ctx context.Context, addr string) (raftlock.PeerStream, error) {
	t.dials.Add(1)
	s, err := t.Transport.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return countingStream{bind(context.Background(), s), t.traffic}, nil
}

type countingStream struct {
	*stream
	*traffic
}

func (s countingStream) Send(frame []byte) error {
	s.count(frame)
	return s.stream.Send(frame)
}

func (s countingStream) Recv() ([]byte, error) {
	frame, err := s.stream.Recv()
	s.count(frame)
	return frame, err
}

type memoryDisk struct {
	state  []byte
	member *raftlock.MemoryStorage

	needsMandate bool
}

func (d *memoryDisk) Save(state []byte, needsMandate bool) error {
	d.state, d.needsMandate = state, needsMandate
	return nil
}

func (d *memoryDisk) Load() ([]byte, error)           { return d.state, nil }
func (d *memoryDisk) Open() (raftlock.Storage, error) { return d.member.Reopen(), nil }
func (d *memoryDisk) Erase() error                    { d.member = raftlock.NewMemoryStorage(); return nil }
func (d *memoryDisk) Close() error                    { return nil }

func (d *memoryDisk) Member() (string, error) {
	found, err := d.member.Reopen().Load()
	if err != nil || found.Identity == nil || found.Identity.ClusterID == 0 {
		return "", err
	}
	return found.Identity.Name, nil
}

// operator is a command on a machine of its own, which reaches all instances. Its endpoint is
// one name with the addresses of these hosts.
func (s *site) operator(hosts ...string) operator.Operator {
	transport := s.network.Transport("operator:1")
	s.tb.Cleanup(func() { _ = transport.Close() })
	return operator.Operator{Transport: transport, Addresses: []string{"peers:1"}, Lookup: func(context.Context, string) ([]string, error) { return hosts, nil }}
}

// freeze gives a host a port that accepts streams, and never answers.
func (s *site) freeze(host string) {
	transport := s.network.Transport(host + ":1")
	s.tb.Cleanup(func() { _ = transport.Close() })
	s.check(transport.Serve(func(stream raftlock.PeerStream) {
		for err := error(nil); err == nil; {
			_, err = stream.Recv()
		}
	}))
}

// cutOff breaks the links between one instance and some others. An operator still reaches all.
func (s *site) cutOff(one *Instance, others ...*Instance) {
	for _, other := range others {
		s.network.Cut(one.address(), other.address())
		s.network.Cut(other.address(), one.address())
	}
}

func (s *site) within(limit time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(s.tb.Context(), limit)
	s.tb.Cleanup(cancel)
	return ctx
}

func (s *site) hold(in *Instance, lock string) {
	_, err := in.Client().Acquire(s.tb.Context(), &client.AcquireRequest{LockID: lock, ClientID: "holder", TTL: time.Hour})
	s.check(err)
}

// leaderFirst sorts instances that have a node.
func leaderFirst(all []*Instance) []*Instance {
	i := slices.IndexFunc(all, func(in *Instance) bool { return in.Node().IsLeader() })
	all[0], all[i] = all[i], all[0]
	return all
}
