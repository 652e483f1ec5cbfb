package deploy

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/pb"
)

// set is a StatefulSet. Its pods are web-0, web-1, …, and keep their volumes.
type set struct {
	t                    *testing.T
	dir                  string
	peerPort, clientPort string
	program              string // of the pods that start from now on
	members              int    // how many the configuration names, likewise
	secret               string // with one, the pods use Join
	pods                 map[int]*pod
	starts               int
}

type pod struct {
	name, ip string
	process  *os.Process
	input    io.WriteCloser
	out, log testlog.Buffer
	gone     chan struct{}
}

func newSet(t *testing.T) *set {
	s := &set{t: t, dir: t.TempDir(), members: 3, pods: map[int]*pod{}}
	var err error
	s.program, err = os.Executable()
	s.must(err)
	_, s.peerPort, _ = net.SplitHostPort(testport.Reserve(t))
	_, s.clientPort, _ = net.SplitHostPort(testport.Reserve(t))
	s.must(os.Mkdir(filepath.Join(s.dir, "hosts"), 0o700))
	return s
}

func (s *set) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func podName(i int) string { return fmt.Sprint("web-", i) }

func (s *set) peerAddress(i int) string { return podName(i) + ".test.:" + s.peerPort }

// span returns the numbers from the first to before the second.
func span(from, to int) (numbers []int) {
	for i := from; i < to; i++ {
		numbers = append(numbers, i)
	}
	return numbers
}

// launch starts a pod at a new address. Its name does not resolve to that yet.
func (s *set) launch(i int) *pod {
	s.t.Helper()
	s.starts++
	p := &pod{name: podName(i), ip: fmt.Sprintf("127.0.%d.%d", 1+s.starts/250, 1+s.starts%250), gone: make(chan struct{})}
	var members []string
	for m := range s.members {
		members = append(members, podName(m)+"="+s.peerAddress(m))
	}
	cmd := exec.Command(s.program)
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.dir, &p.out, &p.log
	cmd.Env = append(os.Environ(), "POD_NAME="+p.name, "POD_IP="+p.ip, "MEMBERS="+strings.Join(members, ","),
		"PEER_PORT="+s.peerPort, "CLIENT_PORT="+s.clientPort, "POD_SECRET="+s.secret)
	var err error
	p.input, err = cmd.StdinPipe()
	s.must(err)
	s.must(cmd.Start())
	p.process = cmd.Process
	go func() {
		defer close(p.gone)
		if err := cmd.Wait(); err != nil {
			fmt.Fprintln(&p.out, "failed:", err)
		}
	}()
	s.t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		<-p.gone
		if s.t.Failed() && s.pods[i] == p {
			s.t.Logf("log of %s at %s:\n%s", p.name, p.ip, &p.log)
		}
	})
	s.pods[i] = p
	return p
}

// publish lets a pod's name resolve to its present address, and the name in Join to those of all pods.
func (s *set) publish(p *pod) {
	s.t.Helper()
	s.setHost(p.name+".test", p.ip)
	var all []string
	for _, p := range s.pods {
		all = append(all, p.ip)
	}
	s.setHost(joinHost, all...)
}

func (s *set) setHost(name string, ips ...string) {
	s.t.Helper()
	file := filepath.Join(s.dir, "hosts", name)
	s.must(os.WriteFile(file+".new", []byte(strings.Join(ips, " ")), 0o600))
	s.must(os.Rename(file+".new", file))
}

// start starts pods in parallel, and waits until each has worked. Their names resolve only
// after they have begun to look for the others.
func (s *set) start(numbers ...int) {
	s.t.Helper()
	for _, i := range numbers {
		s.launch(i)
	}
	for _, i := range numbers {
		p := s.pods[i]
		s.await(p.name+" logs", func() bool { return p.log.String() != "" })
		s.publish(p)
	}
	s.awaitWork(numbers...)
}

// awaitWork waits until each of these pods has taken the shared lock once more.
func (s *set) awaitWork(numbers ...int) {
	s.t.Helper()
	before := map[int]int{}
	for _, i := range numbers {
		before[i] = strings.Count(s.pods[i].out.String(), "worked")
	}
	for _, i := range numbers {
		s.await(podName(i)+" works", func() bool { return strings.Count(s.pods[i].out.String(), "worked") > before[i] })
	}
}

// finish lets pods end their work, as a service does before it closes its member.
func (s *set) finish(numbers ...int) {
	s.t.Helper()
	for _, i := range numbers {
		_, _ = io.WriteString(s.pods[i].input, "\n") // await reports a pod that has failed
	}
	for _, i := range numbers {
		s.await(podName(i)+" is idle", func() bool { return strings.Contains(s.pods[i].out.String(), "idle") })
	}
}

// stop ends pods, all at once.
func (s *set) stop(numbers ...int) {
	s.t.Helper()
	s.finish(numbers...)
	for _, i := range numbers {
		s.must(s.pods[i].input.Close())
	}
	for _, i := range numbers {
		s.await(podName(i)+" ends", s.pods[i].ended)
		delete(s.pods, i)
	}
}

// kill ends pods without a shutdown.
func (s *set) kill(numbers ...int) {
	s.t.Helper()
	for _, i := range numbers {
		s.must(s.pods[i].process.Kill())
		<-s.pods[i].gone
		delete(s.pods, i)
	}
}

func (s *set) restart(numbers ...int) {
	s.t.Helper()
	s.stop(numbers...)
	s.start(numbers...)
}

// roll restarts pods one after the other, the last one first.
func (s *set) roll(replicas int) {
	s.t.Helper()
	for i := replicas - 1; i >= 0; i-- {
		s.restart(i)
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

// await waits for a condition. It fails the test as soon as a call of any pod has failed.
func (s *set) await(what string, holds func() bool) {
	s.t.Helper()
	for deadline := time.Now().Add(patience); ; <-time.After(5 * time.Millisecond) {
		done := holds()
		for _, p := range s.pods {
			if _, why, failed := strings.Cut(p.out.String(), "failed:"); failed {
				s.t.Fatalf("before %s, %s has failed: %s", what, p.name, why)
			}
		}
		if done {
			return
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("not within %v: %s", patience, what)
		}
	}
}

// awaitFailure waits until a pod ends with an error that has this text. change causes that.
func (s *set) awaitFailure(i int, text string, change func()) {
	s.t.Helper()
	p := s.pods[i]
	delete(s.pods, i)
	change()
	s.await(p.name+" ends", p.ended)
	if !strings.Contains(p.out.String(), text) {
		s.t.Fatalf("%s ends without %q: %s", p.name, text, &p.out)
	}
}

// administer repeats a call at the first pod, as raftlock member would make it, until it succeeds.
func (s *set) administer(what string, call func(context.Context, pb.MembersClient) error) {
	s.t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+s.pods[0].ip+":"+s.clientPort, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	s.must(err)
	defer conn.Close()
	s.await(what, func() bool { return call(s.t.Context(), pb.NewMembersClient(conn)) == nil })
}

func (s *set) awaitVoters(want int) {
	s.t.Helper()
	s.administer(fmt.Sprint(want, " members vote"), func(ctx context.Context, m pb.MembersClient) error {
		list, err := m.List(ctx, &pb.ListMembersRequest{})
		voters := 0
		for _, member := range list.GetMembers() {
			if member.GetIsVoter() {
				voters++
			}
		}
		if voters != want || len(list.GetMembers()) != want {
			return fmt.Errorf("%d voters: %v", voters, err)
		}
		return nil
	})
}
