package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/arbitertest"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/poll"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/statustext"
	"github.com/raftlock/raftlock/internal/serve/verdict"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
)

func awaitClusterStatus(t *testing.T, code int, words string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var out strings.Builder
	var got int
	if err := poll.Until(ctx, func() bool {
		out.Reset()
		got = run(t.Context(), append([]string{"status", "--cluster"}, args...), &out, &out)
		return got == code && strings.Contains(out.String(), words)
	}); err != nil {
		t.Fatalf("not within %v: exit code %d and a status with %q; the last one had code %d:\n%s", patience, code, words, got, &out)
	}
}

func TestClusterStatusFromAnyOneInstance(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	file, text := newSecretFile(t)
	with, first, other := "--secret-file="+file, testport.Reserve(t), testport.Reserve(t)
	dirs, founders := map[string]string{}, map[string]*embed.Member{}
	open := func(addr string, join ...string) *embed.Member {
		dirs[addr] = cmp.Or(dirs[addr], t.TempDir())
		m, err := embed.Open(embed.Config{Join: join, ListenPeer: addr, Secret: text, DataDir: dirs[addr], LeaveTimeout: 1, VoterGrace: time.Hour})
		noError(t, err)
		t.Cleanup(func() { _ = m.Close() })
		return m
	}
	add := func() *embed.Member {
		m := open(testport.Reserve(t), first)
		eventually(t, "a ready instance", func() bool { return chans.IsClosed(m.Ready()) })
		return m
	}
	awaitClusterStatus(t, 69, "no member can be reached", with, "--endpoints", first)
	for _, addr := range []string{first, other} {
		founders[addr] = open(addr, addr)
		awaitClusterStatus(t, 1, "raftlock init", with, "--endpoints", addr)
		wantRun(t, 0, "Cluster bootstrapped", "init", with, "--endpoints", addr, "--pause=0s", "--expect=1", "--timeout=2m")
	}
	awaitClusterStatus(t, 1, "the endpoints lead to two clusters", with, "--endpoints", first+","+other)
	second := add()
	awaitClusterStatus(t, 0, "Voters: 2. The cluster loses its quorum if one more voter fails.", with, "--endpoints", second.PeerAddr())
	third, withoutVote := add(), add()
	awaitClusterStatus(t, 0, `"failure_tolerance": 1`, with, "--json", "--endpoints", withoutVote.PeerAddr())

	noError(t, withoutVote.Close()) // so nobody can take the seat
	noError(t, third.Close())
	awaitClusterStatus(t, 1, "PROBLEM: "+third.Name()+" does not answer", with, "--endpoints", second.PeerAddr())

	// Only a leader asks an address again that was too slow for the first question.
	noError(t, founders[other].Close())
	awaitClusterStatus(t, 1, "PROBLEM: split brain: the addresses in Join belong to two clusters", with, "--endpoints", open(other, first, other).PeerAddr())
}

// onePrimary is an arbiter that is known never to fail over. With one that cannot tell, an instance that stalls for
// half the grace period must assume a failover. If its mandate ends meanwhile, it waits for a takeover.
type onePrimary struct{ arbitertest.Memory }

func (s *onePrimary) LoadFromPrimary(ctx context.Context) ([]byte, string, arbiter.Primary, error) {
	record, version, err := s.Load(ctx)
	return record, version, arbiter.Primary{ID: "memory"}, err
}

// openWithArbiter starts instances that bootstrap by themselves. It returns the flags that reach them.
func openWithArbiter(t *testing.T, count int) (flags []string, members []*embed.Member) {
	file, text := newSecretFile(t)
	var join []string
	for range count {
		join = append(join, testport.Reserve(t))
	}
	store := &onePrimary{}
	for _, addr := range join {
		m, err := embed.Open(embed.Config{Join: join, ListenPeer: addr, Secret: text, DataDir: t.TempDir(), LeaveTimeout: 1,
			Ephemeral: true, Arbiter: store, ArbiterGrace: 10 * time.Second})
		noError(t, err)
		t.Cleanup(func() { _ = m.Close() })
		members = append(members, m)
	}
	return []string{"--secret-file=" + file, "--endpoints=" + strings.Join(join, ",")}, members
}

func TestStatusOfAPairWithAnArbiter(t *testing.T) {
	t.Parallel()
	flags, _ := openWithArbiter(t, 2)
	awaitClusterStatus(t, 0, "Voters: 2. If one fails, the arbiter lets the other go on.", flags...)
	eventually(t, "the page's view has the mandate", func() bool {
		var out strings.Builder
		return run(t.Context(), append([]string{"top", "--once", "--json"}, flags...), &out, &out) == 0 && strings.Contains(out.String(), `"mandate_left_seconds"`)
	})
}

func TestClusterStatusTellsAPlannedChangeFromAProblem(t *testing.T) {
	const calm = "No action is needed, but stop no voter"
	leaving := &client.MemberStatus{Name: "n4", Conditions: &client.Conditions{Transition: statustext.Leaving}}
	for want, silent := range map[string][]*client.MemberStatus{
		"PLANNED CHANGE: n4 does not answer\n" + calm:                      {leaving},
		"PROBLEM: n4 does not answer\nPROBLEM: n5 does not answer\nVoters": {leaving, {Name: "n5"}},
	} {
		serving := []*client.MemberStatus{{Name: "n1", Role: "Leader", Answers: true}, {Name: "n2", Role: "Follower", Answers: true}, {Name: "n3", Role: "Follower", Answers: true}}
		v := viewOf(new(verdict.Judge(verdict.Witness{Status: &client.ClusterStatus{Members: append(serving, silent...)}})))
		var out strings.Builder
		noError(t, v.print(&out))
		if v.Healthy || v.Planned != (len(silent) == 1) || !strings.Contains(out.String(), want) {
			t.Errorf("want %q, but %+v prints\n%s", want, v, &out)
		}
	}
}

func TestClusterStatusLeadsWithATakeover(t *testing.T) {
	const headline = "Locks do not work anywhere: an instance takes over in 1m17s"
	v := viewOf(new(verdict.Judge(verdict.Witness{Status: &client.ClusterStatus{
		RaftStatus: &client.RaftStatus{NodeID: "n3"}, Health: &client.HealthStatus{Conditions: &client.Conditions{TakeoverIn: 77 * time.Second}},
		Members: []*client.MemberStatus{{Name: "n1"}, {Name: "n2"}, {Name: "n3", Role: "Candidate", Answers: true, Problem: "no leader is known"}},
	}})))
	var out strings.Builder
	noError(t, v.print(&out))
	text := out.String()
	if !strings.HasPrefix(text, headline+"\n") || strings.Count(text, headline) != 1 || v.Problems[0] != headline || !strings.Contains(text, "PROBLEM: n1 does not answer") ||
		strings.Contains(text, "Ask another member") || strings.Contains(text, "raftlock recover") {
		t.Errorf("%q\n%s", v.Problems, text)
	}
}

func TestClusterStatusOfFixedMembers(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	f := newFleet(t, 3, nil)
	awaitClusterStatus(t, 0, "Voters: 3. The cluster can lose 1 and keep its quorum.", "--endpoints", f.members[0].ClientAddr())
	noError(t, f.members[2].Close())
	awaitClusterStatus(t, 1, "does not answer\nVoters: 3. The cluster loses its quorum if one more voter fails.", "--endpoints", f.endpoints())
	noError(t, f.members[1].Close())
	awaitClusterStatus(t, 1, quorumAdvice, "--endpoints", f.endpoints())
	for _, line := range []string{"status", "get a --timeout=1s"} {
		eventually(t, line+" points to the quorum", func() bool {
			s := &session{t: t, endpoints: f.members[0].ClientAddr()}
			s.run(strings.Fields(line)...)
			return strings.Contains(s.said.String(), "quorum")
		})
	}
}

// statusServer is a member that has one answer.
type statusServer struct {
	pb.UnimplementedRaftLockServer
	answer *pb.GetStatusResponse
}

func (s statusServer) GetStatus(context.Context, *pb.GetStatusRequest) (*pb.GetStatusResponse, error) {
	return s.answer, nil
}

func TestClusterStatusAsksTheLeaderOfANonMemberThatListsNoVoters(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, nil)
	for leader, want := range map[string]struct {
		code  int
		words string
	}{f.members[0].ClientAddr(): {0, "Voters: 1."}, "": {1, "hears the leader n1, but lists no voters"}} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		noError(t, err)
		server := grpc.NewServer()
		pb.RegisterRaftLockServer(server, statusServer{answer: &pb.GetStatusResponse{
			RaftStatus: &pb.RaftStatus{NodeId: "web", Role: "Client", LeaderId: "n1"},
			Health:     &pb.HealthStatus{Message: "serving", RaftLeaderAddress: leader},
			Members:    []*pb.MemberStatus{{Name: "web", Role: "Client", Answers: true}},
		}})
		go func() { _ = server.Serve(listener) }() // Stop ends it
		t.Cleanup(server.Stop)
		awaitClusterStatus(t, want.code, want.words, "--endpoints", listener.Addr().String())
	}
}

// The name has two addresses. One is frozen, and the certificate has the name alone.
func TestClusterStatusAsksEachAddressOfAName(t *testing.T) {
	t.Parallel()
	papers := newPapers(t, "peers.invalid")
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	server := grpc.NewServer(grpc.Creds(credentials.NewTLS(papers.server(t))))
	pb.RegisterRaftLockServer(server, statusServer{answer: &pb.GetStatusResponse{
		RaftStatus: &pb.RaftStatus{NodeId: "n1"}, Health: &pb.HealthStatus{}, Members: []*pb.MemberStatus{{Name: "n1", Role: "Leader", Answers: true}},
	}})
	go func() { _ = server.Serve(listener) }() // Stop ends it
	t.Cleanup(server.Stop)
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	frozen, err := net.Listen("tcp", "127.0.0.2:"+port)
	if err != nil {
		t.Skipf("no second loopback address: %v", err)
	}
	defer frozen.Close()
	cfg := client.Config{
		Endpoints: []string{"peers.invalid:" + port}, RequestTimeout: patience, DialTimeout: patience,
		TLS: new(tls.Config), TLSFiles: client.TLSFiles{Cert: papers.cert, Key: papers.key, CA: papers.ca},
	}
	v, err := surveyCluster(t.Context(), cfg, func(context.Context, string) ([]string, error) { return []string{"127.0.0.2", "127.0.0.1"}, nil })
	if err != nil || !v.IsWell() {
		t.Errorf("the verdict is %+v: %v", v, err)
	}
}
