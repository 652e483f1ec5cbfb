package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"time"

	"github.com/raftlock/raftlock/bench/internal/host"
	"github.com/raftlock/raftlock/internal/base/secret"
)

const instances = 3

// service is the processes of one measurement.
type service struct {
	dir, program string
	web          *http.Client
	addrs        []string    // of the instances
	processes    []*exec.Cmd // the instances come first
}

func (s *service) start(shape shape, o options) (err error) {
	s.web = &http.Client{Timeout: 2 * time.Minute, Transport: &http.Transport{MaxIdleConnsPerHost: 10_000}}
	if s.dir, err = os.MkdirTemp("", "busyhost"); err != nil {
		return err
	}
	free, err := host.FreeAddrs(2*instances + 1)
	if err != nil {
		return err
	}
	if s.addrs, s.program = free[:instances], os.Args[0]; shape.commit != "" {
		s.program = o.twin
	}
	j := job{Shape: shape, Options: o, Role: shape.Role, Dir: s.dir, Secret: secret.New(), Redis: free[instances], Join: free[instances+1:]}
	if err := s.startInstances(j); err != nil {
		return err
	}
	switch shape.Role {
	case remote:
		j.Role = member
		return s.startInstances(j)
	case viaRedis:
		ip, port, _ := net.SplitHostPort(j.Redis)
		return s.run(exec.Command("redis-server", "--bind", ip, "--port", port, "--dir", s.dir, "--appendonly", "yes", "--appendfsync", "always"))
	}
	return nil
}

func (s *service) startInstances(j job) error {
	for i := range instances {
		if j.Name, j.Peer, j.HTTP = fmt.Sprint(j.Role, i), j.Join[i], s.addrs[i]; j.Role == member {
			j.HTTP = "127.0.0.1:0"
		}
		encoded, err := json.Marshal(j)
		if err != nil {
			return err
		}
		cmd := exec.Command(s.program)
		cmd.Env = append(os.Environ(), "GOMAXPROCS=2", jobVariable+"="+string(encoded))
		if j.Options.Logs {
			cmd.Stderr = os.Stderr
		}
		if _, err := cmd.StdinPipe(); err != nil {
			return err
		}
		if err := s.run(cmd); err != nil {
			return err
		}
	}
	return nil
}

func (s *service) run(cmd *exec.Cmd) error {
	err := cmd.Start()
	if err == nil {
		s.processes = append(s.processes, cmd)
	}
	return err
}

func (s *service) close() error {
	for _, cmd := range s.processes {
		_ = cmd.Process.Kill() // it may be dead already
		_ = cmd.Wait()         // it reports the kill
	}
	return os.RemoveAll(s.dir)
}

// get fails if the instance answers with a server error.
func (s *service) get(instance int, path string) ([]byte, error) {
	response, err := s.web.Get("http://" + s.addrs[instance] + path)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusInternalServerError {
		return nil, fmt.Errorf("%s: %s", response.Status, body)
	}
	return body, err
}

func (s *service) stats(instance int) (seen stats, err error) {
	body, err := s.get(instance, "/stats")
	if err == nil {
		err = json.Unmarshal(body, &seen)
	}
	return seen, err
}

// settle waits until all instances vote, and have held their locks for a few seconds.
func (s *service) settle(ctx context.Context, role role) (leader int, term uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for good := 0; good < 5; good++ {
		if !sleep(ctx, time.Second) {
			return 0, 0, errors.Join(errors.New("the instances do not get ready; -v shows their logs"), ctx.Err())
		}
		for i := range instances {
			seen, err := s.stats(i)
			if err != nil || seen.Held < 2 || role == embedded && seen.Voters < instances {
				good = -1
			} else if seen.Leads {
				leader, term = i, seen.Term
			}
		}
	}
	return leader, term, nil
}
