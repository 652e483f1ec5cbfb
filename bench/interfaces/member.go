//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"

	"github.com/raftlock/raftlock/bench/internal/host"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
)

const (
	members = 3
	// roleVariable has the role of a process that is a member.
	roleVariable = "INTERFACES_ROLE"
)

type role struct {
	Name, Dir, Secret string
	Peers             map[string]string
	Client, API       string
}

// runMember serves all interfaces, and carries out the loads on standard input as an embedding program.
func runMember(ctx context.Context, encoded string) error {
	var r role
	if err := json.Unmarshal([]byte(encoded), &r); err != nil {
		return err
	}
	m, err := embed.Open(embed.Config{
		Name: r.Name, DataDir: r.Dir, InitialCluster: r.Peers, ListenClient: r.Client, Secret: r.Secret, Insecure: r.Secret == "",
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})),
	})
	if err != nil {
		return err
	}
	defer m.Close()
	api, err := net.Listen("tcp", r.API)
	if err != nil {
		return err
	}
	defer api.Close()
	if config := m.StatusTLS(); config != nil {
		api = tls.NewListener(api, config)
	}
	go func() { _ = http.Serve(api, m.APIHandler()) }() // its callers report a failure
	for in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout); ; {
		var l load
		if err := in.Decode(&l); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		o, err := l.offer(ctx, do(m.Client()))
		if err != nil {
			return err
		}
		o.CPU = 0 // it counts as that of a server
		if err := out.Encode(o); err != nil {
			return err
		}
	}
}

func do(c client.Client) pairFunc {
	return func(ctx context.Context, lock string) error {
		return client.Do(ctx, c, lock, func(context.Context, int64) error { return nil })
	}
}

// startRaftlock starts fixed members, because only those can run without TLS as well.
func (s *site) startRaftlock(secure bool) (*servers, error) {
	addrs, addrErr := host.FreeAddrs(3 * members)
	self, selfErr := os.Executable()
	if err := errors.Join(addrErr, selfErr); err != nil {
		return nil, err
	}
	v, r := &servers{secure: secure}, role{Peers: map[string]string{}}
	if secure {
		r.Secret = s.secret
	}
	for i := range members {
		r.Peers[fmt.Sprint(i)] = addrs[i]
	}
	drivers := map[string]driver{}
	for i := range members {
		r.Name, r.Client, r.API = fmt.Sprint(i), addrs[members+i], addrs[2*members+i]
		r.Dir = fmt.Sprintf("%s/raftlock-%t-%d", s.temp, secure, i)
		encoded, _ := json.Marshal(r) // it has only strings
		cmd := exec.CommandContext(s.ctx, self)
		cmd.Env = append(os.Environ(), roleVariable+"="+string(encoded))
		var err error
		if drivers[r.Name], err = s.startDriver(cmd); err != nil {
			return nil, err
		}
		v.processes, v.endpoints, v.urls = append(v.processes, cmd), append(v.endpoints, r.Client), append(v.urls, v.scheme()+r.API)
	}
	leader, err := s.leaderOf(v)
	if err != nil {
		return nil, err
	}
	v.embedded = drivers[fmt.Sprint(leader)]
	v.endpoints, v.urls = slices.Concat(v.endpoints[leader:], v.endpoints[:leader]), slices.Concat(v.urls[leader:], v.urls[:leader])
	return v, nil
}

func (s *site) leaderOf(v *servers) (leader int, err error) {
	c, err := s.dial(v)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	err = s.await(func(ctx context.Context) error {
		status, err := c.GetStatus(ctx, &client.GetStatusRequest{})
		if err == nil {
			_, err = fmt.Sscan(status.RaftStatus.LeaderID, &leader)
		}
		return err
	})
	return leader, err
}

func (s *site) dial(v *servers) (client.Client, error) {
	config := client.Config{Endpoints: v.endpoints}
	if v.secure {
		config.TLSFiles = client.TLSFiles(s.app)
	}
	return client.Dial(config)
}
