package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestMain(m *testing.M) {
	if os.Getenv("PARTITIONS_INSTANCE") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// shop is the service as processes.
type shop struct {
	*testing.T
	env       []string
	addresses map[string]string // of the instances that run
	processes map[string]*exec.Cmd
	tokens    [60]int64

	balancer sync.RWMutex
	listed   []string // the addresses that get requests
}

func newShop(t *testing.T, env ...string) *shop {
	return &shop{T: t, env: env, addresses: map[string]string{}, processes: map[string]*exec.Cmd{}}
}

func (s *shop) start(name string, env ...string) {
	s.addresses[name] = testport.Reserve(s)
	p := exec.CommandContext(s.Context(), os.Args[0])
	p.Env = append(append(env, s.env...), "PARTITIONS_INSTANCE=1", "RAFTLOCK_NAME="+name, "ADDR="+s.addresses[name])
	p.Dir, p.Stderr = s.TempDir(), s.Output()
	if err := p.Start(); err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = p.Wait() }) // the context has killed it
	s.processes[name] = p
}

func (s *shop) end(name string, signal os.Signal) error {
	delete(s.addresses, name)
	if err := s.processes[name].Process.Signal(signal); err != nil {
		s.Fatal(err)
	}
	return s.processes[name].Wait()
}

// ask returns the words of an answer, or nil.
func ask(address, path string) []string {
	answer, err := (&http.Client{Timeout: 5 * time.Second}).Get("http://" + address + path)
	if err != nil {
		return nil
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if err != nil || answer.StatusCode != http.StatusOK {
		return nil
	}
	return strings.Fields(string(body))
}

// isSettled reports whether each instance answers for the leader and all partitions, and owns its share.
func (s *shop) isSettled() bool {
	for name, address := range s.addresses {
		own := 0
		for partition := range s.tokens {
			words := ask(address, fmt.Sprint("/partitions/", partition))
			if words == nil {
				return false
			}
			token, _ := strconv.ParseInt(words[len(words)-1], 10, 64)
			if token < max(1, s.tokens[partition]) {
				s.Fatalf("%q follows token %d", words, s.tokens[partition])
			}
			s.tokens[partition] = token
			if words[0] == name {
				own++
			}
		}
		if own != 60/len(s.addresses) || ask(address, "/leader") == nil {
			return false
		}
	}
	return true
}

func (s *shop) settle(after string) {
	s.Helper()
	begun := time.Now()
	for tick := time.Tick(100 * time.Millisecond); !s.isSettled(); <-tick {
		if time.Since(begun) > 2*time.Minute {
			s.Fatal("the partitions are not spread after ", after)
		}
	}
	s.Logf("settled %v after %s", time.Since(begun).Round(time.Millisecond), after)
}

func TestOneInstanceLeadsAndOwnsAll(t *testing.T) {
	s := newShop(t, "RAFTLOCK_STANDALONE=true")
	s.start("alone")
	s.settle("the start")
}

func TestLongRolloutAndKill(t *testing.T) {
	testsize.LongOnly(t)
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size, " instances"), func(t *testing.T) {
			t.Parallel()
			rollAndKill(t, size)
		})
	}
}

// load sends 200 requests a second to the listed instances, as a load balancer would. None may fail.
func (s *shop) load() (stop func()) {
	ctx, cancel := context.WithCancel(s.Context())
	var sending sync.WaitGroup
	sending.Go(func() {
		c := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}}
		defer c.CloseIdleConnections()
		begun := time.Now()
		sent := sendEvery(ctx, 5*time.Millisecond, func(n int) {
			s.balancer.RLock()
			defer s.balancer.RUnlock()
			if err := post(c, s.listed[n/60%len(s.listed)], n%60); err != nil {
				s.Error(err)
			}
		})
		s.Logf("%d requests in %v", sent, time.Since(begun).Round(time.Millisecond))
	})
	stop = func() { cancel(); sending.Wait() }
	s.Cleanup(stop)
	return stop
}

// listWithout drains an instance at the load balancer, and lists all others.
func (s *shop) listWithout(name string) {
	s.balancer.Lock()
	defer s.balancer.Unlock()
	s.listed = slices.DeleteFunc(slices.Collect(maps.Values(s.addresses)), func(address string) bool { return address == s.addresses[name] })
}

func (s *shop) await(name string) {
	begun := time.Now()
	for tick := time.Tick(100 * time.Millisecond); ask(s.addresses[name], "/partitions/0") == nil; <-tick {
		if time.Since(begun) > 2*time.Minute {
			s.Fatal(name, " does not answer")
		}
	}
}

func rollAndKill(t *testing.T, size int) {
	var peers []string
	for range size {
		peers = append(peers, testport.Reserve(t))
	}
	s := newShop(t, "RAFTLOCK_SECRET="+secret.New(), "RAFTLOCK_DATA_DIR=data", "RAFTLOCK_EPHEMERAL=true", "RAFTLOCK_AUTO_INIT=true", "RAFTLOCK_INIT_PAUSE=1ms")
	start := func(i int) {
		s.start(fmt.Sprint("n", i), "RAFTLOCK_JOIN="+strings.Join(peers, ","), "RAFTLOCK_LISTEN_PEER="+peers[i])
	}
	for i := range peers {
		start(i)
	}
	s.settle("the start")
	s.listWithout("")
	stopLoad := s.load()
	for old := range size {
		peers = append(peers, testport.Reserve(t))
		start(old + size)
		s.await(fmt.Sprint("n", old+size))
		s.listWithout(fmt.Sprint("n", old))
		begun := time.Now()
		if err := s.end(fmt.Sprint("n", old), syscall.SIGTERM); err != nil {
			t.Error(err)
		}
		t.Log("the stop took", time.Since(begun).Round(time.Millisecond))
	}
	stopLoad()
	s.settle("the rollout")
	_ = s.end(ask(s.addresses[fmt.Sprint("n", size)], "/leader")[0], os.Kill) // it reports the kill
	s.settle("kill -9 of the leader")
}
