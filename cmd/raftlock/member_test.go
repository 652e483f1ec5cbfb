package main

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/pb"
)

// register is a service raftlock.Members that only writes down what it is asked.
type register struct {
	pb.UnimplementedMembersServer
	asked  []string
	refuse error
}

func (r *register) note(words ...string) error {
	r.asked = append(r.asked, strings.Join(words, " "))
	return r.refuse
}

func (r *register) List(context.Context, *pb.ListMembersRequest) (*pb.ListMembersResponse, error) {
	return &pb.ListMembersResponse{Members: []*pb.Member{
		{Name: "n1", PeerAddress: "10.0.0.1:7101", ClientAddress: "10.0.0.1:7001", IsVoter: true},
		{Name: "n2", PeerAddress: "10.0.0.2:7101", ClientAddress: "10.0.0.2:7001", IsVoter: true, IsLeader: true},
		{Name: "n3", PeerAddress: "10.0.0.3:7101"},
	}}, r.note("list")
}

func (r *register) Add(_ context.Context, req *pb.AddMemberRequest) (*pb.AddMemberResponse, error) {
	return &pb.AddMemberResponse{}, r.note("add", req.GetName(), req.GetPeerAddress())
}

func (r *register) Remove(_ context.Context, req *pb.RemoveMemberRequest) (*pb.RemoveMemberResponse, error) {
	return &pb.RemoveMemberResponse{}, r.note("remove", req.GetName())
}

func (r *register) Replace(_ context.Context, req *pb.ReplaceMemberRequest) (*pb.ReplaceMemberResponse, error) {
	return &pb.ReplaceMemberResponse{}, r.note("replace", req.GetName())
}

func (r *register) Transfer(_ context.Context, req *pb.TransferLeadershipRequest) (*pb.TransferLeadershipResponse, error) {
	return &pb.TransferLeadershipResponse{}, r.note("transfer", req.GetName())
}

// serve runs a gRPC server with what add registers, and returns its address.
func serve(t *testing.T, add func(*grpc.Server)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	add(server)
	done := make(chan error, 1)
	go func() { done <- server.Serve(l) }()
	t.Cleanup(func() {
		server.Stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return l.Addr().String()
}

// patient flags keep a command from taking a busy machine for a silent endpoint.
var patient = []string{"--timeout", patience.String()}

func TestMember(t *testing.T) {
	t.Parallel()
	r := &register{}
	// The first endpoint is down, and the second lacks the service: any other will do.
	s := &session{t: t, endpoints: "127.0.0.1:1," + serve(t, func(*grpc.Server) {}) + "," + serve(t, func(server *grpc.Server) { pb.RegisterMembersServer(server, r) })}
	s.flags = patient
	s.run("member", "list")
	s.run("member", "list", "--json")
	s.run("member", "add", "n4", "10.0.0.4:7101")
	s.run("member", "replace", "n3")
	s.run("member", "remove", "n1")
	s.run("member", "transfer", "n3")
	if got, want := strings.Join(r.asked, ", "), "list, list, add n4 10.0.0.4:7101, replace n3, remove n1, transfer n3"; got != want {
		t.Errorf("asked for %s, want %s", got, want)
	}
	r.refuse = status.Error(codes.InvalidArgument, `n9 is not a member`)
	s.run("member", "remove", "n9")
	r.refuse = status.Error(codes.FailedPrecondition, "another change is under way")
	s.run("member", "add", "n4", "10.0.0.4:7101")
	r.refuse = status.Error(codes.DeadlineExceeded, "no majority")
	s.run("member", "add", "n4", "10.0.0.4:7101")
	s.run("member", "add", "n4")
	s.run("member", "remove")
	s.endpoints = serve(t, func(*grpc.Server) {}) // a member that is not told to
	s.run("member", "list")
	s.endpoints += ",127.0.0.1:1" // and the member whose disk is lost
	s.run("member", "replace", "n3")
	s.endpoints = "127.0.0.1:1"
	s.run("member", "list")
	golden(t, "member.txt", calm(s.said.String()))
}

// partsOf are what `raftlock member list` says of each member, in order.
func partsOf(s *session) string {
	var list []memberEntry
	if code, out := s.run("member", "list", "--json"); code != exit.Done || json.Unmarshal([]byte(out), &list) != nil {
		return ""
	}
	var parts []string
	for _, m := range list {
		part := m.Name + " learner"
		if m.Voter {
			part = m.Name + " voter"
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, ", ")
}

// A member of three loses its data directory: it says what to do, and that helps.
// The repaired cluster then bears the loss of another one.
func TestReplaceMember(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("short")
	}
	c := newCrew(t, 3)
	names := []string{"n1", "n2", "n3"}
	for _, name := range names {
		c.start(name)
	}
	for _, name := range names {
		c.ready(name)
	}
	locks := c.dial()
	take := func(lock string) *client.Lock {
		got, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: lock, ClientID: "c", TTL: time.Hour})
		if err != nil {
			t.Fatalf("acquire %s: %v", lock, err)
		}
		return got.Lock
	}
	first := take("first")

	c.stop("n3")
	if err := os.RemoveAll(filepath.Join(c.dir, "n3")); err != nil {
		t.Fatal(err)
	}
	c.start("n3")
	if code := c.runs["n3"].end(); code != exit.Failed {
		t.Fatalf("without its data directory it ends with %d", code)
	}
	said := c.runs["n3"].err.String()
	for _, words := range []string{"data directory is not the one this cluster knows", "raftlock member replace n3"} {
		if !strings.Contains(said, words) {
			t.Errorf("it does not say %q:\n%s", words, said)
		}
	}
	s := &session{t: t, endpoints: c.clients["n1"]}
	if code, out := s.run("member", "replace", "n3"); code != exit.Done {
		t.Fatalf("replace ends with %d: %s", code, out)
	}
	if got, want := partsOf(s), "n1 voter, n2 voter, n3 learner"; got != want {
		t.Errorf("the members are %s, want %s", got, want)
	}
	c.start("n3") // on the directory that the refused one has made, which counts as empty
	c.ready("n3")
	eventually(t, "all vote", func() bool { return partsOf(s) == "n1 voter, n2 voter, n3 voter" })
	second := take("second")

	if err := c.runs["n2"].Process.Kill(); err != nil {
		t.Fatal(err)
	}
	third := take("third")
	if second.Version <= first.Version || third.Version <= second.Version {
		t.Errorf("tokens %d, %d, %d", first.Version, second.Version, third.Version)
	}
	info, err := locks.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "first"})
	if err != nil || info.Version != first.Version || info.OwnerID != "c" {
		t.Errorf("the lock from before: %+v, %v", info, err)
	}
}

// A member that refuses a change has answered. The operator must read why.
func TestRefusedChangeSaysWhy(t *testing.T) {
	t.Parallel()
	c := newCrew(t, 1)
	c.start("n1")
	c.ready("n1")
	s := &session{t: t, endpoints: c.clients["n1"]}
	for name, why := range map[string]string{"n1": "is the only voter", "n9": `there is no member "n9"`} {
		s.said.Reset()
		if code, _ := s.run("member", "remove", name); code != exit.Failed || !strings.Contains(s.said.String(), why) {
			t.Errorf("want exit code %d and %q:\n%s", exit.Failed, why, s.said.String())
		}
	}
}

// The first endpoint makes a change, and its answer is lost. By then a new member may have
// the name. A repeat at the next endpoint would end it, or undo its removal.
func TestChangeWhoseAnswerIsLostIsNotRepeated(t *testing.T) {
	t.Parallel()
	for _, change := range []string{"add n2 here:1", "remove n2", "replace n2"} {
		first, next := readable{&register{refuse: status.Error(codes.Unavailable, "EOF")}}, &register{}
		s := &session{t: t, endpoints: serve(t, func(server *grpc.Server) { pb.RegisterMembersServer(server, first) }) +
			"," + serve(t, func(server *grpc.Server) { pb.RegisterMembersServer(server, next) })}
		code, _ := s.run(strings.Fields("member " + change)...)
		if said := s.said.String(); code != exit.NoCluster || len(next.asked) > 0 || !strings.Contains(said, "may have been made") {
			t.Errorf("the next endpoint was asked for %v:\n%s", next.asked, said)
		}
	}
}

// readable is a register that fails only changes.
type readable struct{ *register }

func (readable) List(context.Context, *pb.ListMembersRequest) (*pb.ListMembersResponse, error) {
	return &pb.ListMembersResponse{}, nil
}

// A change that was sent to such a proxy would be in doubt, and could not be repeated.
func TestChangeLeavesAProxyWhoseMemberIsDown(t *testing.T) {
	t.Parallel()
	s := &session{t: t, endpoints: failing(t, codes.Unavailable, "no healthy upstream") + "," + failing(t, codes.OK, "")}
	if code, _ := s.run("member", "remove", "n2"); code != exit.Done {
		t.Error(s.said.String())
	}
}

// cutOff is a member that reaches no majority. Its calls wait for a leader.
type cutOff struct{ pb.UnimplementedMembersServer }

func (cutOff) List(ctx context.Context, _ *pb.ListMembersRequest) (*pb.ListMembersResponse, error) {
	<-ctx.Done()
	return nil, status.FromContextError(ctx.Err()).Err()
}

func (cutOff) Remove(ctx context.Context, _ *pb.RemoveMemberRequest) (*pb.RemoveMemberResponse, error) {
	<-ctx.Done()
	return nil, status.FromContextError(ctx.Err()).Err()
}

// The member that is to go often hangs, or is cut off. It may be the first endpoint.
func TestChangeLeavesAnEndpointThatDoesNotAnswer(t *testing.T) {
	t.Parallel()
	hangs, err := net.Listen("tcp", "127.0.0.1:0") // it accepts nobody
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = hangs.Close() }()
	waits := serve(t, func(server *grpc.Server) { pb.RegisterMembersServer(server, cutOff{}) })
	down := strings.Repeat("127.0.0.1:1,", 60) // so many make each endpoint's time short
	for why, first := range map[string]string{"hangs": hangs.Addr().String(), "is cut off": waits} {
		r := &register{}
		s := &session{t: t, flags: patient, endpoints: first + "," + down + serve(t, func(server *grpc.Server) { pb.RegisterMembersServer(server, r) })}
		if code, _ := s.run("member", "remove", "n1"); code != 0 || !slices.Contains(r.asked, "remove n1") {
			t.Errorf("the first endpoint %s, and the last was asked for %v:\n%s", why, r.asked, s.said.String())
		}
	}
}

// failing returns the address of a member that ends each call with that status.
func failing(t *testing.T, code codes.Code, text string) string {
	r := &register{refuse: status.Error(code, text)}
	return serve(t, func(server *grpc.Server) { pb.RegisterMembersServer(server, r) })
}

func TestFailedListTellsOfNoChange(t *testing.T) {
	t.Parallel()
	for _, code := range []codes.Code{codes.PermissionDenied, codes.ResourceExhausted, codes.DeadlineExceeded, codes.Unavailable} {
		s := &session{t: t, endpoints: failing(t, codes.Unavailable, "EOF") + "," + failing(t, code, "not now")}
		s.run("member", "list")
		if said := s.said.String(); strings.Contains(said, "change") || !strings.Contains(said, "not now") {
			t.Error(said)
		}
	}
}

func TestChangeThatWasNeverSentIsNotInDoubt(t *testing.T) {
	t.Parallel()
	s := &session{t: t, endpoints: "127.0.0.1:1," + failing(t, codes.OK, "")}
	s.run("member", "remove", "n2", "--tls") // the second endpoint has no TLS
	if said := s.said.String(); strings.Contains(said, "may have been made") || !strings.Contains(said, "handshake") {
		t.Error(said)
	}
}

func TestChangeAtAMemberThatNeverGreetsIsNotInDoubt(t *testing.T) {
	t.Parallel()
	hangs, err := net.Listen("tcp", "127.0.0.1:0") // it accepts nobody
	noError(t, err)
	defer func() { _ = hangs.Close() }()
	s := &session{t: t, endpoints: hangs.Addr().String()}
	s.run("member", "remove", "n2", "--timeout", "100ms")
	if said := s.said.String(); strings.Contains(said, "may have been made") || !strings.Contains(said, "no answer") {
		t.Error(said)
	}
}

// Exit code 1 also means "not found". A script must not take an outage for that.
func TestTimeoutSaysThatTheClusterCannotServe(t *testing.T) {
	t.Parallel()
	hangs, err := net.Listen("tcp", "127.0.0.1:0") // it accepts nobody
	noError(t, err)
	defer func() { _ = hangs.Close() }()
	for _, command := range []string{"ls", "get a", "release --force a", "member list", "member remove n2"} {
		s := &session{t: t, endpoints: hangs.Addr().String()}
		if code, _ := s.run(strings.Fields(command + " --timeout 100ms")...); code != exit.NoCluster {
			t.Error(s.said.String())
		}
	}
}

// With "calls_per_second": 1, the read that tests an endpoint leaves no room for the change.
func TestChangeOutlastsTheLimitThatItsOwnReadHasUsed(t *testing.T) {
	t.Parallel()
	limited := serve(t, func(server *grpc.Server) { pb.RegisterMembersServer(server, &frugal{}) })
	s := &session{t: t, endpoints: limited + ",127.0.0.1:1"}
	if code, _ := s.run("member", "remove", "n2"); code != exit.Done {
		t.Error(s.said.String())
	}
}

// frugal is a member that refuses the call after a read.
type frugal struct {
	pb.UnimplementedMembersServer
	spent atomic.Bool
}

func (f *frugal) List(context.Context, *pb.ListMembersRequest) (*pb.ListMembersResponse, error) {
	f.spent.Store(true)
	return &pb.ListMembersResponse{}, nil
}

func (f *frugal) Remove(context.Context, *pb.RemoveMemberRequest) (*pb.RemoveMemberResponse, error) {
	if f.spent.Swap(false) {
		return nil, status.Error(codes.ResourceExhausted, "request rate limited")
	}
	return &pb.RemoveMemberResponse{}, nil
}

// A proxy may reset the stream, or an interceptor may fail, after the member has made the change.
func TestChangeThatBreaksOffIsInDoubt(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		code  codes.Code
		name  string
		doubt bool
	}{
		{codes.Internal, "n2", true},
		{codes.Unknown, "n2", true},
		{codes.Canceled, "n2", true},
		{codes.PermissionDenied, "n2", false},
		{codes.Internal, "\xff", false}, // it cannot be sent
	} {
		s := &session{t: t, endpoints: failing(t, c.code, "it has failed")}
		s.run("member", "remove", c.name)
		if said := s.said.String(); strings.Contains(said, "may have been made") != c.doubt {
			t.Errorf("%v: %s", c.code, said)
		}
	}
}

// gRPC reports some resets of a stream with the codes of refusals.
func TestChangeWhoseStreamIsResetIsInDoubt(t *testing.T) {
	t.Parallel()
	for _, code := range []http2.ErrCode{http2.ErrCodeEnhanceYourCalm, http2.ErrCodeFlowControl, http2.ErrCodeInadequateSecurity} {
		var calls atomic.Int32
		s := &session{t: t, endpoints: resetting(t, code, &calls)}
		s.run("member", "remove", "n2")
		if said := s.said.String(); !strings.Contains(said, "may have been made") || calls.Load() != 1 {
			t.Errorf("%v, %d calls: %s", code, calls.Load(), said)
		}
	}
}

// resetting returns the address of a proxy that reads each request, and resets its stream.
func resetting(t *testing.T, code http2.ErrCode, calls *atomic.Int32) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var proxy sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); proxy.Wait() })
	proxy.Go(func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer func() { _ = conn.Close() }()
		frames := http2.NewFramer(conn, conn)
		_, _ = io.CopyN(io.Discard, conn, int64(len(http2.ClientPreface))) // an error ends the loop, too
		_ = frames.WriteSettings()
		for f, err := frames.ReadFrame(); err == nil; f, err = frames.ReadFrame() {
			if data, ok := f.(*http2.DataFrame); ok && data.StreamEnded() {
				calls.Add(1)
				_ = frames.WriteRSTStream(data.StreamID, code)
			}
		}
	})
	return l.Addr().String()
}

// With a long --timeout, a member that is cut off says so before its time is up. A change would
// wait there as long again, and use up the time of the other endpoints.
func TestChangeLeavesAnEndpointWithoutALeader(t *testing.T) {
	t.Parallel()
	said, err := status.New(codes.Unavailable, "no leader is known").WithDetails(&pb.ErrorDetail{Code: pb.ErrorCode_NO_LEADER})
	if err != nil {
		t.Fatal(err)
	}
	alone := &register{refuse: said.Err()}
	first := serve(t, func(server *grpc.Server) { pb.RegisterMembersServer(server, alone) })
	s := &session{t: t, endpoints: first + "," + failing(t, codes.OK, "")}
	if code, _ := s.run("member", "remove", "n1"); code != exit.Done || strings.Join(alone.asked, ", ") != "list" {
		t.Errorf("the first endpoint was asked for %v:\n%s", alone.asked, s.said.String())
	}
}

// A member that knows no leader has been reached. To check --endpoints would not help.
func TestChangeAtAClusterWithoutALeaderSaysSo(t *testing.T) {
	t.Parallel()
	said, err := status.New(codes.Unavailable, "no leader available").WithDetails(&pb.ErrorDetail{
		Code: pb.ErrorCode_NO_LEADER, Details: map[string]string{"outcome": "not_proposed"},
	})
	noError(t, err)
	alone := serve(t, func(server *grpc.Server) { pb.RegisterMembersServer(server, &register{refuse: said.Err()}) })
	for _, endpoints := range []string{alone, alone + ",127.0.0.1:1", "127.0.0.1:1," + alone} {
		s := &session{t: t, endpoints: endpoints}
		if code, _ := s.run("member", "remove", "n2"); code != exit.NoCluster || !strings.Contains(s.said.String(), "to check the quorum") {
			t.Error(s.said.String())
		}
	}
}

// A change goes on after ^C if the leader has begun it.
func TestInterruptedChangeIsInDoubt(t *testing.T) {
	t.Parallel()
	for _, sent := range []bool{true, false} {
		ctx, interrupt := context.WithCancel(t.Context())
		endpoints := serve(t, func(server *grpc.Server) { pb.RegisterMembersServer(server, interruptedMember{interrupt: interrupt}) })
		if !sent {
			endpoints += ",127.0.0.1:1" // so a read comes first
		}
		var said strings.Builder
		code := run(ctx, []string{"member", "remove", "n2", "--endpoints", endpoints}, &said, &said)
		if code != exit.Interrupted || strings.Contains(said.String(), "may have been made") != sent {
			t.Errorf("sent: %t, exit code %d: %s", sent, code, said.String())
		}
	}
}

// interruptedMember is a member whose user presses ^C during each call.
type interruptedMember struct {
	cutOff
	interrupt func()
}

func (i interruptedMember) List(ctx context.Context, req *pb.ListMembersRequest) (*pb.ListMembersResponse, error) {
	i.interrupt()
	return i.cutOff.List(ctx, req)
}

func (i interruptedMember) Remove(ctx context.Context, req *pb.RemoveMemberRequest) (*pb.RemoveMemberResponse, error) {
	i.interrupt()
	return i.cutOff.Remove(ctx, req)
}

// An address is any text that Add was given.
func TestAddressForgesNoMember(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	noError(t, printMembers(&out, []memberEntry{{Name: "n4", Peer: "a\nn5\tleader\tb:1", Client: "\x1bc:1"}}))
	if strings.Count(out.String(), "\n") != 2 || strings.Contains(out.String(), "\x1b") {
		t.Errorf("%q", out.String())
	}
}

// A member without a leader says so only after the default --timeout. Until then it is silent.
func TestChangeAtAMemberThatWaitsForALeaderBlamesNoEndpoint(t *testing.T) {
	t.Parallel()
	waits := serve(t, func(server *grpc.Server) { pb.RegisterMembersServer(server, cutOff{}) })
	s := &session{t: t, endpoints: waits + strings.Repeat(",127.0.0.1:1", 60)} // so many make each endpoint's time short
	code, _ := s.run("member", "remove", "n2", "--timeout", "500ms")
	if said := s.said.String(); code != exit.NoCluster || strings.Contains(said, "no member can be reached") || !strings.Contains(said, "to check the quorum") {
		t.Error(said)
	}
}

// Exit code 69 tells a script to try again. That cannot help if an endpoint is no address.
func TestMemberRefusesAMalformedEndpoint(t *testing.T) {
	t.Parallel()
	up := failing(t, codes.OK, "")
	if code, out := (&session{t: t, endpoints: up}).run("member", "list"); code != exit.Done {
		t.Fatalf("a good endpoint: exit code %d: %s", code, out)
	}
	// gRPC would dial the last one, which has passed the check for other machines without TLS.
	for _, endpoints := range []string{"127.0.0.1", "127.0.0.1:99999", "127.0.0.1," + up, strings.Replace(up, ":", "%3A", 1)} {
		s := &session{t: t, endpoints: endpoints}
		if code, _ := s.run("member", "list"); code != exit.Usage || !strings.Contains(s.said.String(), "must be host:port") {
			t.Errorf("%s: %s", endpoints, s.said.String())
		}
	}
}

// The percent sign of a zone must not count as an escape in gRPC's target.
func TestMemberTakesAnEndpointWithAZone(t *testing.T) {
	t.Parallel()
	_, port, err := net.SplitHostPort(failing(t, codes.OK, ""))
	noError(t, err)
	s := &session{t: t, endpoints: net.JoinHostPort("::ffff:127.0.0.1%lo", port)}
	if code, _ := s.run("member", "list", "--insecure"); code != exit.Done {
		t.Error(s.said.String())
	}
}

// A peer port lacks the service, too. To restart the member with more permissions would not help.
func TestMemberAtAPeerPortPointsToTheEndpoints(t *testing.T) {
	t.Parallel()
	s := &session{t: t, endpoints: serve(t, func(*grpc.Server) {})}
	if s.run("member", "list"); !strings.Contains(s.said.String(), "client addresses") {
		t.Error(s.said.String())
	}
}

// By now the name may belong to a new member, which a repeat would remove.
func TestChangeInDoubtAdvisesALookBeforeARepeat(t *testing.T) {
	t.Parallel()
	for _, endpoints := range []string{failing(t, codes.Unavailable, "EOF"), failing(t, codes.Internal, "it has failed")} {
		for _, change := range []string{"remove", "replace"} {
			s := &session{t: t, endpoints: endpoints}
			s.run("member", change, "n2")
			if said := s.said.String(); strings.Contains(said, "safe") || !strings.Contains(said, "`raftlock member list` before you retry") {
				t.Error(said)
			}
		}
	}
}

// The only member that is up waits for an election. Most of --timeout is left after the others.
func TestChangeReturnsToAnEndpointThatWasSlow(t *testing.T) {
	t.Parallel()
	slow := serve(t, func(server *grpc.Server) { pb.RegisterMembersServer(server, &electing{}) })
	s := &session{t: t, endpoints: slow + ",127.0.0.1:1"}
	if code, _ := s.run("member", "remove", "n2"); code != exit.Done {
		t.Error(s.said.String())
	}
}

// A change that was sent to the last endpoint would be in doubt, and the first would get no second turn.
func TestChangeReturnsToASlowEndpointAfterALastOneThatCannotServe(t *testing.T) {
	t.Parallel()
	for _, last := range []string{failing(t, codes.Unavailable, "no healthy upstream"), failing(t, codes.DeadlineExceeded, "it is cut off")} {
		slow := serve(t, func(server *grpc.Server) { pb.RegisterMembersServer(server, &electing{}) })
		s := &session{t: t, endpoints: slow + "," + last}
		if code, _ := s.run("member", "remove", "n2"); code != exit.Done {
			t.Error(s.said.String())
		}
	}
}

// electing is a member whose first read runs out of time.
type electing struct {
	pb.UnimplementedMembersServer
	asked atomic.Bool
}

func (e *electing) List(context.Context, *pb.ListMembersRequest) (*pb.ListMembersResponse, error) {
	if !e.asked.Swap(true) {
		return nil, status.FromContextError(context.DeadlineExceeded).Err()
	}
	return &pb.ListMembersResponse{}, nil
}

func (*electing) Remove(context.Context, *pb.RemoveMemberRequest) (*pb.RemoveMemberResponse, error) {
	return &pb.RemoveMemberResponse{}, nil
}

func TestMemberListMarksAStoppedMember(t *testing.T) {
	t.Parallel()
	c := newCrew(t, 3)
	for _, name := range []string{"n1", "n2", "n3"} {
		c.start(name)
	}
	c.ready("n1")
	c.ready("n2")
	c.ready("n3")
	c.stop("n3")
	s := &session{t: t, endpoints: c.clients["n3"] + "," + c.clients["n1"]}
	eventually(t, "only n3 is marked", func() bool {
		_, out := s.run("member", "list")
		return strings.Count(out, "does not answer") == 1 && regexp.MustCompile(`n3 +voter .*does not answer`).MatchString(out)
	})
}

func TestMemberFollowsHTTPSProxy(t *testing.T) {
	t.Parallel()
	// This address means the same server, but Go does not exempt it from proxies.
	endpoint := strings.Replace(failing(t, codes.OK, ""), "127.0.0.1", "0.0.0.0", 1)
	var asked atomic.Value
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Store(r.Method + " " + r.Host)
		w.WriteHeader(http.StatusForbidden)
	}))
	defer proxy.Close()
	p := newProgram(t, endpoint, []string{"member", "list", "--insecure", "--timeout", patience.String()})
	p.Env = append(p.Env, "HTTPS_PROXY="+proxy.URL, "https_proxy="+proxy.URL, "NO_PROXY=", "no_proxy=")
	if code := p.run(); code != exit.NoCluster || asked.Load() != "CONNECT "+endpoint {
		t.Errorf("exit code %d, and the proxy was asked for %v: %s", code, asked.Load(), &p.err)
	}
}

func TestErrorsNameTheProxyVariable(t *testing.T) {
	t.Parallel()
	endpoint := strings.Replace(failing(t, codes.OK, ""), "127.0.0.1", "0.0.0.0", 1) // as above
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer proxy.Close()
	url := strings.Replace(proxy.URL, "//", "//user:hidden@", 1)
	for _, command := range []string{"status", "status --cluster", "ls", "jobs", "top --json", "member list"} {
		p := newProgram(t, endpoint, append(strings.Fields(command), "--insecure"))
		p.Env = append(p.Env, "HTTPS_PROXY="+url, "https_proxy="+url, "NO_PROXY=", "no_proxy=")
		code, said := p.run(), p.err.String()
		if code != exit.NoCluster || !strings.Contains(said, "add 0.0.0.0 to NO_PROXY") || strings.Contains(said, "the members is running") || strings.Contains(said, "hidden") {
			t.Errorf("%s exits with %d: %s", command, code, said)
		}
	}
}
